package shop

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/money"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// oldService decides requests as the service did before Step. Only compare_test.go uses it.
type oldService struct{ *Service }

func (s oldService) load(ctx context.Context, v view, ids ...string) error {
	loaded, err := s.Service.load(ctx, v.lacking(ids)...)
	maps.Copy(v, loaded)
	return err
}

// request is one pass of an API call over the accounts that it has read.
type request struct {
	oldService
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
func oldHandle[T any](ctx context.Context, s oldService, id string, f func(context.Context, *request) (T, error)) (T, error) {
	waitUntil, limited := ctx.Deadline()
	if limited { // The deadline ends only the wait, not the call.
		ctx = context.WithoutCancel(ctx)
	} else {
		waitUntil = time.Now().Add(defaultWait)
	}
	ctx, cancel := context.WithDeadline(ctx, waitUntil.Add(grace))
	defer cancel()
	for pause := 10 * time.Millisecond; ; pause = min(pause+pause/2, 250*time.Millisecond) {
		result, err := f(ctx, &request{oldService: s, view: view{}, waitUntil: waitUntil})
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

// run follows an operation's attempts, from e on. It moves to the next gid only when the previous one has aborted and released
// its holds, so at most one attempt commits. If obstacle is set, run returns it instead of starting an attempt.
//
// A failover can hide an attempt from the new owner, which starts at the first again. Two attempts still never both commit:
//  1. Every later attempt has global durability, so the new owner posts its commit before it serves. The log then refuses the others.
//     If it is too large for that, a small global transaction first retires the earlier attempts in the log.
//  2. The new owner aborts the first attempt only if the failed region cannot have committed it (ADR 9), or on an operator's word.
//     That word is no proof, so no later attempt starts until the failed region has recovered.
//
// A payment or refund can end in any state. Other operations commit or return an error.
func (r *request) run(ctx context.Context, e event, obstacle error) (receipt, error) {
	for first := e.Attempt; ; e.Attempt++ {
		var state client.State
		var err error
		started, asSent := false, false
		if e.Attempt > first && r.view[e.payer()].failedRegion != "" {
			e.Stamp = nil
		}
		if e.Attempt > first || obstacle != nil {
			state, err = r.coordinator.Get(ctx, e.gid(r.name, e.Attempt))
			started = status.Code(err) == codes.NotFound
			switch {
			case started && obstacle != nil, retryable(obstacle) && !state.Committed() && !state.Ended():
				return receipt{}, obstacle
			case err != nil && !started && !client.InDoubt(err): // A repeat can commit a transaction in doubt.
				return receipt{}, coordinatorProblem(r.view[e.payer()].region, err)
			}
		}
		if started && e.postsElsewhere() && !e.fitsArbiter(r.name) {
			if err := r.retireBefore(ctx, e); err != nil {
				return receipt{}, err
			}
		}
		if !state.Ended() && !retryable(obstacle) {
			if state, asSent, err = r.execute(ctx, e); err != nil {
				return receipt{}, err
			}
		}
		result := receiptOf(e.operation, state)
		r.moved = state.GetEpoch() != r.view[e.payer()].epoch || state.GetLabels()[rebuiltLabel] != ""
		r.stamped = asSent && e.Stamp != nil && state.Ended()
		_, business := abortReason(state.GetReason())
		switch failed := r.view[e.payer()].failedRegion; {
		case state.Aborted() && failed != "" && e.postsElsewhere() && strings.HasPrefix(state.GetReason(), operatorsReason):
			return receipt{}, inDoubt("an operator has aborted transaction %s, but region %s may have committed it and has not recovered", state.GetGid(), failed)
		case state.Committed(), e.movesMoney() && (!state.Aborted() || business || e.Attempt+1 >= maxAttempts):
			return result, nil
		case !state.Ended():
			return receipt{}, inDoubt("transaction %s is still in progress", state.GetGid())
		case started && result.Reason == "account_at_risk":
			return receipt{}, inDoubt("the at-risk policy limits an account until its failed region has recovered")
		case started:
			return receipt{}, errBusy
		}
	}
}

// retireBefore makes e's log refuse the attempts before e in every region, also after a failover. They must have aborted.
func (r *request) retireBefore(ctx context.Context, e event) error {
	retiring := *r
	_, err := retiring.run(ctx, event{operation: operation{Account: e.Account, Bind: digest(e.operation), Sequence: e.Attempt}}, nil)
	return err
}

// execute starts or joins an attempt. It returns when all branches have ended, or with the current state when the wait is over.
// asSent is false if the attempt exists with another stamp than e's.
func (r *request) execute(ctx context.Context, e event) (state client.State, asSent bool, err error) {
	tx := e.transaction(r.name)
	if r.replaying {
		tx.Labels = map[string]string{replayLabel: "true"}
		maps.Copy(tx.Labels, e.labels())
	}
	wait, cancel := context.WithDeadline(ctx, r.waitUntil)
	defer cancel()
	state, err = r.coordinator.Execute(wait, tx, client.Settled)
	if err != nil && (status.Code(err) == codes.DeadlineExceeded || !time.Now().Before(r.waitUntil)) {
		ctx, cancel := context.WithTimeout(ctx, grace/2)
		defer cancel()
		state, err = r.coordinator.Execute(ctx, tx, client.Accepted)
	}
	asSent = err == nil
	if status.Code(err) == codes.AlreadyExists {
		state, err = r.follow(ctx, tx.Gid)
	}
	if err != nil {
		return state, false, coordinatorProblem(r.view[e.payer()].region, err)
	}
	return state, asSent, nil
}

// follow waits for an attempt that another request has submitted. The gid is a digest of the operation, so only the stamp
// or, if an older release has submitted it, the durability differs.
func (r *request) follow(ctx context.Context, gid string) (client.State, error) {
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, 250*time.Millisecond) {
		state, err := r.coordinator.Get(ctx, gid)
		if err != nil || state.Ended() || time.Until(r.waitUntil) < pause {
			return state, err
		}
		time.Sleep(pause)
	}
}

// newStamp returns the stamp for an operation that its order does not know yet, or nil if it needs a receipt instead.
func (r *request) newStamp(op operation, key string) *stamp {
	payer := r.view[op.payer()]
	if op.Pay == nil || op.Sequence > 0 || payer.format < stampFormat || payer.failedRegion != "" {
		return nil
	}
	_, ref, _ := splitID(key)
	return &stamp{Key: ref, AtMS: time.Now().UnixMilli(), Keep: key != "" && payer.format >= compactFormat}
}

// learnStamp reads which stamp another request has submitted for o's transaction.
func (r *request) learnStamp(ctx context.Context, o *outcome) error {
	delete(r.view, o.Account)
	order, err := r.read(ctx, o.Account)
	if err := cmp.Or(err, order.stale); err != nil {
		return err
	}
	*o = *order.outcome(o.operation)
	return nil
}

// keepStamp makes a receipt that erases o's stamp say what the stamp said. That takes a further receipt if their keys differ.
func (r *request) keepStamp(ctx context.Context, o *outcome, result *receipt) error {
	if o.Stamp == nil || result.State != payment.Paid {
		return nil
	}
	if o.complete {
		result.CreatedMS, result.DecidedMS = o.createdMS, o.decidedMS
	}
	key := o.stampedKey()
	switch {
	case key == "", key == result.Key, slices.Contains(o.keys, key):
		return nil
	case result.Key == "":
		result.Key = key
		return nil
	}
	first := *result
	first.Key = key
	return r.write(ctx, first)
}

// screen applies the risk rules to a payment whose order holds no try of it. It returns an obstacle.
//
// Two copies of a request can get different verdicts. A denied payment is therefore submitted too, under the same gid, with a try
// that its order refuses. The coordinator accepts one body for a gid, so both copies get the same outcome.
func (r *request) screen(ctx context.Context, o *outcome) error {
	order := r.view[o.Account]
	if o.Pay == nil || r.Screen == nil || order.format < joinedFormat || order.Pending.any(func(e event) bool { return e.Gid == o.Gid }) {
		return nil
	}
	history := r.Uses(o.Pay.Merchant, o.Pay.Buyer)
	if prefetched, found := r.view[history.id]; found {
		history.prefetched = &prefetched
	}
	reason, err := r.Screen(ctx, *o.Pay, digest(o.operation), history)
	if err != nil {
		return inDoubt("the risk check is unavailable: %s", withoutAddresses(err.Error()))
	}
	if reason == "" {
		return nil
	}
	o.Denied = refusal(reason)
	return r.obstacle(o)
}

// Pay implements payment.Backend.
func (s oldService) Pay(ctx context.Context, in payment.Request, idempotencyKey string) (*payment.Payment, error) {
	if err := in.Check(idempotencyKey); err != nil {
		return nil, err
	}
	id := orderID(in.Merchant, in.OrderNo)
	key, first := keyID(id, idempotencyKey), operation{Account: id, Pay: &in}
	return oldHandle(ctx, s, id, func(ctx context.Context, r *request) (*payment.Payment, error) {
		order, err := r.read(ctx, id, append(first.accounts()[1:], key, s.usesToRead(in))...)
		if err != nil {
			return nil, err
		}
		if in.Risk != nil && order.format < joinedFormat {
			return nil, cmp.Or(order.stale, invalid("risk", "it requires lockstep-participants payments with data format %d", joinedFormat))
		}
		if release := order.expiry(); in.Order != "" && release.due(time.Now().UnixMilli()) {
			if order, err = r.apply(ctx, release.operation); err != nil {
				return nil, err
			}
		}
		op := order.paymentFor(first, key)
		if err := order.hasRoom(op); err != nil {
			return nil, err
		}
		o, err := r.submit(ctx, op, key)
		if err != nil {
			return nil, err
		}
		return order.asPayment(o), nil
	})
}

// withPayment runs f on the order of an existing payment.
func oldWithPayment[T any](ctx context.Context, s oldService, paymentID string, f func(context.Context, *request, snapshot) (T, error)) (T, error) {
	subject := accountID(kindOrder, strings.TrimPrefix(paymentID, paymentPrefix), "")
	return oldHandle(ctx, s, subject, func(ctx context.Context, r *request) (none T, err error) {
		id, err := r.find(ctx, paymentPrefix, paymentID)
		if err != nil {
			return none, err
		}
		order, err := r.read(ctx, id)
		switch {
		case err != nil:
			return none, err
		case order.payment() == nil:
			return none, s.unpaid(ctx, id, order, notFound(paymentID))
		}
		return f(ctx, r, order)
	})
}

// Ask implements payment.Backend.
func (s oldService) Ask(ctx context.Context, id string) (*payment.Payment, error) {
	return oldWithPayment(ctx, s, id, func(ctx context.Context, r *request, order snapshot) (*payment.Payment, error) {
		o := order.current()
		if o == nil || o.lostGid != "" || !o.acknowledged && !o.complete { // A query must not restart a payment that is lost or was never promised.
			return s.present(ctx, order)
		}
		o, err := r.submit(ctx, o.operation, "")
		if err != nil {
			return nil, err
		}
		return order.asPayment(o), nil
	})
}

// Refund implements payment.Backend.
func (s oldService) Refund(ctx context.Context, id string, in payment.RefundRequest, idempotencyKey string) (*payment.Refund, error) {
	if err := in.Check(idempotencyKey); err != nil {
		return nil, err
	}
	return oldWithPayment(ctx, s, id, func(ctx context.Context, r *request, order snapshot) (*payment.Refund, error) {
		charge := order.charge()
		switch {
		case charge.Pay != nil:
		case order.Collected > 0:
			return nil, errDuplicateOrder
		case order.payment().State != payment.Refused && !order.isLost(): // Its confirm may be in flight.
			return nil, errBusy
		default:
			refused := order.payment()
			return nil, s.unpaid(ctx, orderID(refused.Merchant, refused.OrderNo), order, refusal("not_paid"))
		}
		op := refundOf(charge, in)
		if earlier := order.refundNumbered(in.RefundNo); earlier != nil && earlier.Refund.Amount == in.Amount {
			op = earlier.operation
		}
		if err := order.hasRoom(op); err != nil {
			return nil, err
		}
		o, err := r.refund(ctx, op, keyID(op.Account, idempotencyKey))
		if err != nil {
			return nil, err
		}
		return o.asRefund(), nil
	})
}

// refund submits a refund. A new one first makes sure that the buyer's current region has committed and posted the payment.
func (r *request) refund(ctx context.Context, op operation, key string) (*outcome, error) {
	order, err := r.read(ctx, op.Account, append(op.accounts(), key)...)
	if err != nil {
		return nil, err
	}
	charge := order.Events.first(func(e event) bool { return e.Gid == op.Refund.Charge })
	if order.outcome(op).state != "" || charge.Pay == nil {
		return r.submit(ctx, op, key)
	}
	if paid := order.outcome(charge.operation); r.unconfirmed(paid) {
		if err := r.completeCommit(ctx, paid, ""); err != nil {
			return nil, err
		}
		clear(r.view)
	}
	if _, err := r.read(ctx, op.Account, append(op.accounts(), key)...); err != nil {
		return nil, err
	}
	if err := r.requireDebit(ctx, charge); err != nil {
		return nil, err
	}
	if err := r.requireRefundsLogged(ctx, op); err != nil {
		return nil, err
	}
	if err := r.requireCurrentAmount(ctx, op); err != nil {
		return nil, err
	}
	return r.submit(ctx, op, key)
}

// Reverse implements payment.Backend. Logging the reversal stops new payments and refunds; one refund then returns the rest.
func (s oldService) Reverse(ctx context.Context, in payment.ReversalRequest) (*payment.Reversal, error) {
	if err := in.Check(); err != nil {
		return nil, err
	}
	id := orderID(in.Merchant, in.OrderNo)
	return oldHandle(ctx, s, id, func(ctx context.Context, r *request) (*payment.Reversal, error) {
		if err := r.requireReversible(ctx, id, in); err != nil {
			return nil, err
		}
		order, err := r.apply(ctx, operation{Account: id, Reverse: &in})
		if err != nil {
			return nil, err
		}
		if op := order.reversalRefund(); op.Refund != nil && order.failedRegion == "" { // see reversalRefund
			if _, err := r.refund(ctx, op, ""); err != nil {
				return nil, err
			}
			if order, err = r.reread(ctx, id); err != nil {
				return nil, err
			}
		}
		return order.asReversal(in), nil
	})
}

// PreOrder implements payment.Backend.
func (s oldService) PreOrder(ctx context.Context, in payment.OrderRequest, idempotencyKey string) (*payment.Order, error) {
	if err := in.Check(idempotencyKey); err != nil {
		return nil, err
	}
	op := operation{Account: orderID(in.Merchant, in.OrderNo), Reserve: &in}
	key := keyID(op.Account, idempotencyKey)
	return oldHandle(ctx, s, "", func(ctx context.Context, r *request) (*payment.Order, error) {
		merchant, err := r.read(ctx, accountID(kindMerchant, "", in.Merchant), append(op.accounts(), key)...)
		switch {
		case err != nil:
			return nil, err
		case merchant.opening() == nil:
			return nil, merchant.missing(refusal("no_merchant"))
		}
		o, err := r.submit(ctx, op, key)
		if err != nil {
			return nil, err
		}
		order := r.view[op.Account].order()
		if order == nil {
			order = &payment.Order{ID: payment.OrderID(in.Merchant, in.OrderNo), OrderRequest: in, State: reserved}
		}
		order.ExpiresMS = o.expiresMS()
		return order, nil
	})
}

// CancelOrder implements payment.Backend.
func (s oldService) CancelOrder(ctx context.Context, id string) (*payment.Order, error) {
	return oldHandle(ctx, s, "", func(ctx context.Context, r *request) (*payment.Order, error) {
		order, err := r.readReservation(ctx, id)
		if err != nil {
			return nil, err
		}
		if _, err := r.submit(ctx, order.release(), ""); err != nil {
			return nil, err
		}
		out := order.order()
		out.State = released
		return out, nil
	})
}

func (r *request) readReservation(ctx context.Context, publicID string) (snapshot, error) {
	order, err := r.readOrder(ctx, orderPrefix, publicID)
	if err == nil && order.order() == nil {
		err = order.missing(notFound(publicID))
	}
	return order, err
}

func (r *request) readOrder(ctx context.Context, prefix, publicID string) (snapshot, error) {
	id, err := r.find(ctx, prefix, publicID)
	if err != nil {
		return snapshot{}, err
	}
	return r.read(ctx, id)
}

// apply submits an operation and returns its account afterwards.
func (r *request) apply(ctx context.Context, op operation) (snapshot, error) {
	if _, err := r.submit(ctx, op, ""); err != nil {
		return snapshot{}, err
	}
	return r.reread(ctx, op.Account)
}

func (s oldService) open(ctx context.Context, in openRequest) (any, error) {
	if err := errors.Join(in.check(kindBuyer, kindMerchant, kindArticle), checkAmount("balance", in.Balance, 0)); err != nil {
		return nil, err
	}
	in.Currency = cmp.Or(in.Currency, money.DefaultCurrency)
	switch {
	case money.CheckCurrency(in.Currency) != nil:
		return nil, invalid("currency", money.CurrencyWanted)
	case in.Kind == kindMerchant && in.Balance != 0:
		return nil, invalid("balance", "a merchant starts with no balance")
	case in.Kind == kindArticle:
		in.Currency = ""
	}
	return s.change(ctx, operation{Account: in.account(), Open: &in.opening})
}

func (s oldService) deposit(ctx context.Context, in depositRequest) (any, error) {
	if err := errors.Join(in.check(kindBuyer, kindArticle), checkID("deposit_no", in.DepositNo), checkAmount("amount", in.Amount, 1)); err != nil {
		return nil, err
	}
	id := accountID(kindDeposit, digest([]string{in.Kind, in.DepositNo}), in.ID)
	return s.change(ctx, operation{Account: id, Deposit: &posting{Account: in.account(), Amount: in.Amount}})
}

func (s oldService) change(ctx context.Context, op operation) (any, error) {
	return oldHandle(ctx, s, "", func(ctx context.Context, r *request) (any, error) {
		_, err := r.submit(ctx, op, "")
		return nil, err
	})
}

func (s oldService) setStatus(ctx context.Context, in statusRequest) (any, error) {
	if err := in.check(kindBuyer); err != nil {
		return nil, err
	}
	if !slices.Contains([]string{statusOpen, statusFrozen, statusClosed}, in.Status) {
		return nil, invalid("status", "it must be open, frozen or closed")
	}
	return oldHandle(ctx, s, "", func(ctx context.Context, r *request) (any, error) {
		buyer, err := r.read(ctx, in.account())
		if err := cmp.Or(err, buyer.stale); err != nil {
			return nil, err
		}
		if status, next := buyer.status(); status != in.Status || buyer.opening() == nil || len(buyer.Pending) > 0 {
			_, err = r.submit(ctx, operation{Account: in.account(), Status: in.Status, Sequence: next}, "")
		}
		return nil, err
	})
}

// requireRefundsLogged fails if the buyer has a lost refund that may belong to op's order. A repeat of one passes, and completes it.
func (r *request) requireRefundsLogged(ctx context.Context, op operation) error {
	buyer := accountID(kindBuyer, "", op.Refund.Buyer)
	if r.view[buyer].Received == 0 {
		return nil
	}
	var unlogged unloggedRefunds
	if err := r.ask(ctx, unloggedPrefix+tagOf(buyer)+" "+tagOf(op.Account)+" "+buyer, "is the buyer's home", &unlogged); err != nil {
		return err
	}
	attemptsOfOp := strings.TrimSuffix(op.gid(r.name, 0), "0")
	if slices.ContainsFunc(unlogged.Gids, func(gid string) bool { return strings.HasPrefix(gid, attemptsOfOp) }) {
		order := r.view[op.Account]
		if order.reversal() != nil {
			r.lostRefund = digest(op)
		}
		if err := order.beforeReversal().conflict(op); err != nil && order.outcome(op).state == "" { // A refusal would be wrong: the buyer has the money.
			reason, _ := abortReason(err.Error())
			return inDoubt("%s has received this refund, but its order has lost it in a failover and cannot log it now (%s)", buyer, string(reason))
		}
		return nil
	}
	for _, gid := range unlogged.Gids {
		// The buyer's region may only lag. In this order, an ordinary refund is either still open, or logged in the order's home.
		state, err := r.coordinator.Get(ctx, gid)
		if err != nil && status.Code(err) != codes.NotFound {
			return coordinatorProblem("", err)
		}
		if err == nil && !state.Ended() && state.GetLabels()[rebuiltLabel] == "" {
			continue
		}
		var logged bool
		if err := r.ask(ctx, event{operation: op, Gid: gid}.postedQuestion(), "is the merchant's home", &logged); err != nil {
			return err
		}
		if !logged {
			return inDoubt("%s has received refund %s, which its order has lost in a failover; repeat that refund's original request first", buyer, gid)
		}
	}
	return nil
}

// requireCurrentAmount follows requireRefundsLogged. A lost refund may have been logged since a reversal chose its refund's amount,
// and the order would then refuse that refund permanently. No other can be logged after that check.
func (r *request) requireCurrentAmount(ctx context.Context, op operation) error {
	if due := r.view[op.Account].reversalRefund(); due.Refund == nil || digest(due) != digest(op) || r.view[accountID(kindBuyer, "", op.Refund.Buyer)].Received == 0 {
		return nil
	}
	order, err := r.reread(ctx, op.Account)
	if err == nil && order.outcome(op).state == "" && digest(order.reversalRefund()) != digest(op) {
		return errBusy
	}
	return err
}

// requireReversible delays a new reversal, because an older release would then refuse the repeat of a lost refund.
// It does not wait for the buyer's region: the reversal's refund does.
func (r *request) requireReversible(ctx context.Context, id string, in payment.ReversalRequest) error {
	order, err := r.read(ctx, id)
	charge := order.charge()
	if err != nil || charge.Pay == nil || order.reversal() != nil {
		return err
	}
	if buyer, err := r.read(ctx, charge.payer()); err != nil || buyer.stale != nil {
		return err
	}
	return r.requireRefundsLogged(ctx, refundOf(charge, payment.RefundRequest{RefundNo: in.ReversalNo, Amount: order.refundable(charge)}))
}

// ask decodes the answer of the region that owns a question's first hash tag. role describes that region.
func (r *request) ask(ctx context.Context, question, role string, answer any) error {
	values, err := r.coordinator.Read(ctx, &client.ReadRequest{Participant: r.name, Accounts: []string{question}})
	switch {
	case err != nil || len(values) != 1:
		return coordinatorProblem("", err)
	case values[0].GetError() != "":
		return unavailable(values[0], role)
	case len(values[0].GetValue()) == 0: // The region has not adopted the slot yet.
		return errBusy
	}
	if err := json.Unmarshal(values[0].GetValue(), answer); err != nil {
		return fmt.Errorf("decode the answer to %q: %w", question, err)
	}
	return nil
}

// requireDebit fails unless the buyer's home has posted a payment. A refund would otherwise return money that was never taken.
func (r *request) requireDebit(ctx context.Context, charge event) error {
	buyer := r.view[charge.payer()]
	if charge.Imported || buyer.stale != nil {
		return buyer.stale
	}
	// The question has the gid's hash tag, so it goes to the buyer's home.
	values, err := r.coordinator.Read(ctx, &client.ReadRequest{Participant: r.name, Accounts: []string{charge.postedQuestion()}})
	switch {
	case err != nil || len(values) != 1:
		return coordinatorProblem("", err)
	case values[0].GetError() != "":
		return unavailable(values[0], "is the buyer's home")
	case string(values[0].GetValue()) != "false":
		return nil
	case buyer.Holds > 0: // Its confirm may be in flight.
		return errBusy
	}
	return inDoubt("the payment's debit of %s is not posted since a failover, so it cannot be refunded before lockstep region recover has completed it", charge.payer())
}

// awaitPosted waits until every live region has posted every branch of a commit.
func (r *request) awaitPosted(ctx context.Context, e event) error {
	request := &client.ReadRequest{Participant: r.name, Accounts: e.postedQuestions(), EveryRegion: true}
	accounts := map[string]string{}
	for i, account := range e.accounts() {
		accounts[request.Accounts[i]] = account
	}
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, 250*time.Millisecond) {
		values, err := r.coordinator.Read(ctx, request)
		if err != nil || len(values) == 0 {
			return coordinatorProblem("", err)
		}
		i := slices.IndexFunc(values, func(v *client.AccountValue) bool {
			return string(v.GetValue()) != "true" && !slices.ContainsFunc(values, func(other *client.AccountValue) bool { return other.GetFailedRegion() == v.GetRegion() })
		})
		if i < 0 {
			return nil
		}
		if v := values[i]; time.Until(r.waitUntil) < pause {
			return inDoubt("region %s has not posted transaction %s to %s (%s)", v.GetRegion(), e.Gid, accounts[v.GetAccount()], cmp.Or(withoutAddresses(v.GetError()), "it is missing"))
		}
		time.Sleep(pause)
	}
}

func (s oldService) replayLogged(ctx context.Context, in replayRequest) (any, error) {
	return oldHandle(ctx, s, in.Account, func(ctx context.Context, r *request) (any, error) {
		o, err := r.loggedCommit(ctx, in)
		if err != nil {
			return nil, err
		}
		o.lost = o.Refund != nil && r.view[o.Account].reversal() != nil && r.view[o.Account].outcome(o.operation).state == ""
		_, err = r.coordinator.Get(ctx, o.Gid)
		if status.Code(err) == codes.NotFound {
			if err := r.canReplay(ctx, o); err != nil {
				return nil, err
			}
		} else if err != nil {
			return nil, coordinatorProblem("", err)
		}
		r.replaying = true // The coordinator may know the commit, and still lack its branches.
		switch state, _, err := r.execute(ctx, o.event); {
		case err != nil:
			return nil, err
		case state.Aborted():
			return nil, payment.NewProblem("refused", "", "the coordinator has aborted the transaction; run lockstep drift run")
		case !state.Committed() || !state.Ended():
			return nil, inDoubt("transaction %s is still in progress", o.Gid)
		}
		return nil, r.awaitPosted(ctx, o.event)
	})
}

// loggedCommit finds the commit in the order's home, or else in this region's replica. Only that replica has it if the region
// was the order's home, and lost its coordinators' stores but not this database.
func (r *request) loggedCommit(ctx context.Context, in replayRequest) (*outcome, error) {
	order, err := r.read(ctx, in.Account)
	if err = errors.Join(err, order.stale); err != nil {
		return nil, err
	}
	if o := order.commitOf(r.name, in.Gid); o != nil {
		return o, nil
	}
	local, err := r.readLocally(ctx, []string{in.Account})
	if err != nil {
		return nil, err
	}
	if o := local[in.Account].State.commitOf(r.name, in.Gid); o != nil {
		return o, nil
	}
	return nil, payment.NewProblem("not_found", "gid", "the order has not logged a commit of this transaction; repeat the original request instead")
}

// canReplay checks the missing tries in advance, because a refused one would abort a transaction that is partly posted.
// The at-risk policy may still refuse one. The coordinator withholds that abort, and a posted branch then proves the commit.
func (r *request) canReplay(ctx context.Context, o *outcome) error {
	if o.decidedMS != 0 && time.Since(time.UnixMilli(o.decidedMS)) > replayAgeMax {
		return payment.NewProblem("refused", "", "only a transaction that was acknowledged in the last 7 days can be replayed; nothing was changed")
	}
	if _, err := r.read(ctx, o.Account, o.accounts()...); err != nil {
		return err
	}
	if err := r.stale(o.operation); err != nil {
		return err
	}
	questions := o.postedQuestions()
	values, err := r.coordinator.Read(ctx, &client.ReadRequest{Participant: r.name, Accounts: questions, EveryRegion: true})
	if err != nil {
		return coordinatorProblem("", err)
	}
	for i, step := range o.steps() {
		snap := r.view[step.Account]
		if slices.ContainsFunc(values, func(v *client.AccountValue) bool {
			return v.GetAccount() == questions[i] && v.GetRegion() == snap.region && string(v.GetValue()) == "true"
		}) {
			continue
		}
		if err := branches[step.branch].Check(snap.account, step.posting); errors.Is(err, errBusy) {
			return err
		} else if err != nil {
			reason, _ := abortReason(err.Error())
			return payment.NewProblem("refused", "", fmt.Sprintf("account %s would refuse it (%s); nothing was changed; fund or reopen the account and repeat", step.Account, string(reason)))
		}
	}
	return nil
}

func (s oldService) settleOrder(ctx context.Context, id string) error {
	database, err := s.databaseOf(id)
	if err != nil {
		return err
	}
	local, home, err := database.accounts.Read(ctx, id)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, defaultWait)
	defer cancel()
	r := &request{oldService: s, view: view{}, waitUntil: time.Now().Add(defaultWait - grace)}
	for _, missing := range local.missingReceipts() { // Only this region may know their keys.
		if err := r.write(ctx, missing); err != nil {
			return fmt.Errorf("%s: bind the key of a recovered payment: %w", id, err)
		}
	}
	if !home {
		return nil
	}
	order, err := r.read(ctx, id)
	for _, f := range order.followUps() {
		if f.due(time.Now().UnixMilli()) && (order.failedRegion == "" || !order.waitsForRecovery(f.operation)) {
			err = errors.Join(err, r.followUp(ctx, order.outcome(f.operation)))
		}
	}
	if err != nil {
		return fmt.Errorf("%s: %w", id, err)
	}
	return nil
}

func (a account) waitsForRecovery(op operation) bool {
	return op.needsFullHistory() || op.Refund != nil && digest(op) == digest(a.reversalRefund())
}

func (r *request) followUp(ctx context.Context, o *outcome) error {
	err := r.load(ctx, r.view, o.accounts()...)
	switch {
	case err != nil:
	case o.state == payment.Paid:
		err = r.completeCommit(ctx, o, "")
	case o.Refund != nil:
		_, err = r.refund(ctx, o.operation, "")
	default:
		_, err = r.submit(ctx, o.operation, "")
	}
	return err
}
