package shop

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/payment"
)

const (
	// defaultWait is the time to wait for an outcome if the caller sets no deadline.
	defaultWait = 10 * time.Second
	// grace is the time for reads and receipts after the wait is over.
	grace = 5 * time.Second
	// maxEvents bounds an order's log. A payment usually takes one event, and a refund two.
	maxEvents = 400
)

// request is one pass of an API call over the accounts that it has read.
type request struct {
	*Service
	view view
	// waitUntil is when the caller stops waiting for an outcome.
	waitUntil time.Time
	// moved means that the last transaction ran under another epoch than the view's. A failover may have happened in between.
	moved bool
	// stamped means that the last transaction has ended with the stamp that this request submitted.
	stamped bool
	// replaying makes the coordinator post a commit in every region before it answers.
	replaying bool
	// lostRefund is the digest of a refund that must pass its order's reversal; see posting.Lost.
	lostRefund string
}

// handle runs f until it ends without errBusy or the caller's deadline passes. id is the account that the call is about.
func handle[T any](ctx context.Context, s *Service, id string, f func(context.Context, *request) (T, error)) (T, error) {
	waitUntil, limited := ctx.Deadline()
	if limited { // The deadline ends only the wait, not the call.
		ctx = context.WithoutCancel(ctx)
	} else {
		waitUntil = time.Now().Add(defaultWait)
	}
	ctx, cancel := context.WithDeadline(ctx, waitUntil.Add(grace))
	defer cancel()
	for pause := 10 * time.Millisecond; ; pause = min(pause+pause/2, 250*time.Millisecond) {
		result, err := f(ctx, &request{Service: s, view: view{}, waitUntil: waitUntil})
		if !errors.Is(err, errBusy) || time.Until(waitUntil) < pause {
			return result, asProblem(err, id)
		}
		time.Sleep(pause)
	}
}

// read returns the account id, and loads the others in the same round trip.
func (r *request) read(ctx context.Context, id string, others ...string) (snapshot, error) {
	err := r.load(ctx, r.view, append([]string{id}, others...)...)
	return r.view[id], err
}

func (r *request) reread(ctx context.Context, id string) (snapshot, error) {
	clear(r.view)
	return r.read(ctx, id)
}

// submit carries out an operation, or finds its earlier outcome. key is the account of the idempotency key, or "".
// Every outcome that it returns is stored: a commit by its transaction, anything else by a receipt.
func (r *request) submit(ctx context.Context, op operation, key string) (*outcome, error) {
	home, err := r.read(ctx, op.Account, append(op.accounts(), key)...)
	if err != nil {
		return nil, err
	}
	if bound := slices.Concat(r.view[key].Events, r.view[key].Pending); len(bound) > 0 && !bound.any(func(e event) bool { return e.Bind == op.requestDigest() }) {
		return nil, payment.NewProblem("key_reused", "", "it was used with another body")
	}
	o := home.outcome(op)
	switch {
	case o.state == payment.Paid:
		return r.committed(o, r.completeCommit(ctx, o, key))
	case o.state == payment.Refused && slices.Contains(o.keys, key):
		return o, nil
	case home.stale != nil:
		return nil, home.stale
	case o.state == payment.Refused:
		return o, nil
	}
	if err := r.view[op.payer()].stale; err != nil {
		return nil, err
	}
	o.Attempt = max(o.Attempt, home.firstAttempt(op))
	o.lost = r.lostRefund != "" && r.lostRefund == digest(op)
	obstacle := r.obstacle(o)
	if obstacle == nil {
		obstacle = r.screen(ctx, o)
	}
	if op.Pay != nil && op.Sequence > 0 && obstacle == nil {
		// Bind the key first, so that a concurrent copy of this request cannot report the previous refusal.
		if err := r.record(ctx, o, receipt{Of: op, Gid: op.gid(r.name, o.Attempt), State: payment.Processing, Key: key}); err != nil {
			return nil, err
		}
	}
	if o.state == "" {
		o.Stamp = r.newStamp(op, key)
	}
	result, err := r.run(ctx, o.event, obstacle)
	result.Key = key
	switch {
	case err != nil:
		return nil, err
	case result.State == payment.Paid:
		return r.committed(o, r.recordCommit(ctx, o, result))
	case result.State == payment.Refused && home.blocked: // The failed region may have committed a later attempt.
		return nil, home.missing(nil)
	}
	return o, r.record(ctx, o, result)
}

// recordCommit is record for a commit that the order had not logged when the request read it.
func (r *request) recordCommit(ctx context.Context, o *outcome, result receipt) error {
	switch {
	case r.stamped && !o.acknowledged:
		o.Gid = result.Gid
		o.completeByStamp()
	case !r.stamped && o.Pay != nil && (o.Stamp != nil || r.view[o.payer()].format >= stampFormat):
		if err := r.learnStamp(ctx, o); err != nil {
			o.add(&result)
			return err
		}
	}
	return r.record(ctx, o, result)
}

// committed returns a commit even if its receipt failed. Settle writes the receipt later.
func (r *request) committed(o *outcome, receiptErr error) (*outcome, error) {
	if receiptErr != nil {
		r.log.Debug("the receipt of a committed operation is delayed", "gid", o.Gid, "err", receiptErr)
	}
	return o, nil
}

// completeCommit writes the receipt of a committed operation. If only a failed region knew the transaction, this also posts
// its remaining branches.
func (r *request) completeCommit(ctx context.Context, o *outcome, key string) error {
	if !o.hasReceipts() || o.complete && len(r.view[o.Account].Events) >= maxEvents {
		return nil
	}
	if err := r.stale(o.operation); err != nil {
		return err
	}
	result := receipt{Of: o.operation, Gid: o.Gid, State: o.state, CreatedMS: o.createdMS, DecidedMS: o.decidedMS}
	attempt, unlogged := r.onlyInReceipt(o)
	if unlogged {
		o.Attempt = attempt
	}
	if unlogged || r.unconfirmed(o) {
		state, _, err := r.execute(ctx, o.event)
		if payer := r.view[o.payer()]; err != nil && payer.blocked {
			return inDoubt("the payment is not posted to %s yet, and the at-risk policy blocks that until region %s has recovered", o.payer(), payer.failedRegion)
		}
		if err != nil {
			return err
		}
		if result = receiptOf(o.operation, state); !state.Committed() {
			return inDoubt("the order has logged transaction %s, but the coordinator has not committed it", o.Gid)
		}
	}
	result.Key = key
	return r.record(ctx, o, result)
}

// onlyInReceipt returns the attempt whose commit the order has acknowledged, but not logged. A repeat during a recovery leaves that:
// the coordinator knows the commit, and posts its lost branches only for a repeat afterwards.
func (r *request) onlyInReceipt(o *outcome) (attempt int, found bool) {
	if !r.view[o.Account].hasOnlyReceiptOf(o) {
		return 0, false
	}
	attempt, err := strconv.Atoi(o.Gid[strings.LastIndexByte(o.Gid, '-')+1:])
	return attempt, err == nil && o.gid(r.name, attempt) == o.Gid // An imported gid has another form.
}

// unconfirmed reports whether the coordinator must be asked about a commit that the order has logged.
func (r *request) unconfirmed(o *outcome) bool {
	return !o.Imported && (!o.complete || r.view[o.payer()].failedRegion != "")
}

func (op operation) hasReceipts() bool { return op.movesMoney() || op.Reserve != nil }

// record adds a receipt to o, and stores it unless the log already says the same.
func (r *request) record(ctx context.Context, o *outcome, result receipt) error {
	stored := o.complete || o.acknowledged && result.State == payment.Processing
	stored = stored && (result.Key == "" || o.hasKey(result.Key))
	if o.state == payment.Paid && o.Stamp != nil {
		stored = stored && r.view[o.payer()].failedRegion == "" && !r.moved // Another region may have this gid with another stamp.
		if stored {
			return nil
		}
	}
	err := r.keepStamp(ctx, o, &result)
	o.add(&result)
	if err != nil || stored || !o.hasReceipts() {
		return err
	}
	return r.write(ctx, result)
}

// write stores a receipt in its order's log.
func (r *request) write(ctx context.Context, result receipt) error {
	writer := *r
	writer.waitUntil = time.Now().Add(grace / 2)
	_, err := writer.run(ctx, event{operation: operation{Account: result.Of.Account, Receipt: &result}}, nil)
	return err
}

// stale returns why one of the operation's accounts could not be read in its home.
func (r *request) stale(op operation) error {
	for _, id := range op.accounts() {
		if err := r.view[id].stale; err != nil {
			return err
		}
	}
	return nil
}

// obstacle returns a reason not to start a new attempt. An attempt that exists already takes precedence.
func (r *request) obstacle(o *outcome) error {
	if err := r.stale(o.operation); err != nil {
		return err
	}
	failedRegion := r.view[o.payer()].failedRegion
	if failedRegion != "" && o.needsFullHistory() {
		return inDoubt("it cannot be undone, and region %s may have committed a conflicting request and has not recovered", failedRegion)
	}
	for _, s := range o.steps() {
		snap, b := r.view[s.Account], branches[s.branch]
		reason, refused := errors.AsType[refusal](b.Check(snap.account, s.posting))
		permanent := reason == errDuplicateOrder || reason == errDuplicateRefund || reason == errReversed
		switch {
		case reason == errDuplicateOrder && snap.Claims > 0 && !o.acknowledged:
			return payment.NewProblem(string(reason), "", "a channel payment holds the order; GET /payments?merchant=ID&order_no=NO shows it")
		case permanent && !o.acknowledged, reason == errBusy, refused && !o.movesMoney():
			return reason
		case snap.blocked && b.Effect(s.posting).Debit:
			return inDoubt("account %s is blocked by the at-risk policy until region %s has recovered", s.Account, snap.failedRegion)
		case refused && failedRegion != "" && snap.failedRegion != "":
			// The coordinator would keep this transaction in doubt, with all of its holds.
			return inDoubt("it cannot commit here (%s), but region %s may have committed it and has not recovered", string(reason), failedRegion)
		}
	}
	return nil
}
