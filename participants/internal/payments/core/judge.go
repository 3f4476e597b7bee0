package core

import (
	"errors"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/mutant"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// This file decides whether an operation is a repeat, may start, or must wait.

// task is the operation that a request is carrying out.
type task struct {
	// outcome is what the request knows about the operation so far.
	outcome
	// key is the account of the client's idempotency key, or "".
	key  string
	role role
	// credited is the attempt of a refund that the buyer has received and the order may have lost, or "".
	credited string
	// depositNumber goes into the receipt.
	depositNumber string
	// checkedIn is the epoch of the order's slot in which a refund has passed its checks, or of the payer's in which a withdrawal has, or 0.
	checkedIn int64
	// committed is the receipt of a commit that this request has seen.
	committed Receipt
	// maybeTakenOver means that the commit has another epoch than the view, or was rebuilt. A failover may have happened in between.
	maybeTakenOver bool
}

// role says who waits for a task.
type role int

const (
	// forClient answers a commit even if its receipt fails.
	forClient role = iota
	// forFollowUp exists to write the receipt, so it reports a failure.
	forFollowUp
	// forRefund is the payment that a new refund returns. The refund continues when the payment is complete.
	forRefund
)

// submit carries out an operation, or finds its earlier outcome. The intent then gets an outcome that is stored:
// a commit by its transaction, anything else by a receipt.
func (r *Request) submit(op Operation, key string) Action {
	r.task = task{outcome: outcome{Event: Event{Operation: op}}, key: key}
	return r.read(Judging, append(op.Accounts(), key)...)
}

// judge answers a repeat from the log. The view may be outdated, so the absence of an outcome proves nothing. That is safe,
// because the repeat then submits the same gids as the original; see attempts.go.
func (r *Request) judge() Action {
	t := &r.task
	if key := r.View[t.key]; key.isBoundToAnother(t.Operation) && !mutant.On(mutant.IgnoreKeyBinding) {
		if key.Stale != nil && len(key.Events) == 0 { // A failover may have aborted the try that binds it.
			return r.fail(key.Stale)
		}
		return r.fail(payment.NewProblem("key_reused", "", "it was used with another body"))
	}
	log, payer := r.View[t.Account], r.View[t.Payer()]
	t.outcome = *log.outcome(t.Operation)
	switch {
	case t.State == payment.Paid: // A commit is final, so even a replica can report it.
		return r.completeCommit()
	case t.State == payment.Refused && (log.Stale == nil || slices.Contains(t.keys, t.key)):
		return r.taskEnded()
	case log.Stale != nil:
		return r.fail(log.Stale)
	case payer.Stale != nil:
		return r.fail(payer.Stale)
	}
	t.Attempt = max(t.Attempt, log.firstAttempt(t.Operation))
	if t.Refund != nil && t.credited != "" { // Any other attempt would credit the buyer again.
		t.Attempt, t.lost = attemptOf(t.credited), true
	}
	if len(log.Events) > 0 && t.Pay != nil { // Only a logged refund can name the gid, which costs a digest.
		if gid := log.refundedAttempt(Event{Operation: t.Operation, Gid: t.GidOf(r.participant, 0)}); gid != "" {
			t.Attempt, t.lost = max(t.Attempt, attemptOf(gid)), true // An earlier attempt would post a surviving branch again.
		}
	}
	if t.Withdraw != nil {
		t.checkedIn = payer.epoch
	}
	obstacle := r.obstacle()
	hasOpenTry := log.Pending.Any(func(e Event) bool { return e.Gid == t.Gid })
	if obstacle == nil && t.Pay != nil && log.Format >= JoinedFormat && !hasOpenTry {
		return r.await(Screening, Screen{Payment: *t.Pay, ID: Digest(t.Operation)})
	}
	if obstacle == nil && t.Withdraw != nil && t.Withdraw.To != "" && !hasOpenTry {
		return r.await(Screening, Screen{Payment: t.Withdraw.asPayment(), ID: Digest(t.Operation), Recipient: t.Withdraw.To})
	}
	return r.admitted(obstacle)
}

// isBoundToAnother reports whether a key's account belongs to another request than op's.
func (a Account) isBoundToAnother(op Operation) bool {
	bindings := slices.Concat(a.Events, a.Pending)
	return len(bindings) > 0 && !bindings.Any(func(e Event) bool { return e.Bind == op.RequestDigest() })
}

// screened submits a denied payment too. Two copies of a request can get different verdicts, so both use the same gid, and the
// denied one has a try that its order refuses. The coordinator accepts one body for a gid, so both copies get the same outcome.
func (r *Request) screened(answer Answer) Action {
	switch {
	case answer.Err != nil:
		return r.admitted(InDoubtProblem("the risk check is unavailable: %s", WithoutAddresses(answer.Err.Error())))
	case answer.Denied != "":
		r.task.Denied = Refusal(answer.Denied)
		return r.admitted(r.obstacle())
	}
	return r.admitted(nil)
}

// admitted starts the attempts. With an obstacle, they only follow an attempt that exists.
func (r *Request) admitted(obstacle error) Action {
	t := &r.task
	r.attempt = attempts{obstacle: obstacle}
	if followsRefusal := t.Pay != nil && t.Sequence > 0; followsRefusal && obstacle == nil {
		// The key is bound first, so that a concurrent copy of this request cannot report the previous refusal.
		return r.record(BindingKey, Receipt{Of: t.Operation, Gid: t.GidOf(r.participant, t.Attempt), State: payment.Processing})
	}
	return r.startAttempts()
}

// obstacle returns a reason not to start a new attempt, or nil. It only saves transactions that would abort or stay in doubt:
// each try checks its rules again under a lock. The exception is needsFullHistory, which no try can check.
func (r *Request) obstacle() error {
	v, o := r.View, r.task.outcome
	if o.lost {
		o.Gid = o.GidOf(r.participant, o.Attempt)
	}
	if err := v.stale(o.Operation); err != nil {
		return err
	}
	failedRegion := v[o.Payer()].FailedRegion
	if failedRegion != "" && o.needsFullHistory() {
		return RecoveryProblem("it cannot be undone, and region %s may have committed a conflicting request and has not recovered", failedRegion)
	}
	for _, s := range o.Steps() {
		snap, b := v[s.Account], branchNamed(s.Branch)
		reason, refused := errors.AsType[Refusal](b.Check(snap.Account, s.Posting))
		permanent := reason.isDuplicate() || reason == errReversed
		switch {
		case reason == errDuplicateOrder && snap.Claims > 0 && !o.acknowledged:
			return payment.NewProblem(string(reason), "", "a channel payment holds the order; GET /payments?merchant=ID&order_no=NO shows it")
		case permanent && !o.acknowledged, reason == ErrBusy, refused && !o.storesRefusal():
			return reason
		case snap.blocked && b.Effect(s.Posting).Debit:
			return RecoveryProblem("account %s is blocked by the at-risk policy until region %s has recovered", s.Account, snap.FailedRegion)
		case refused && failedRegion != "" && snap.FailedRegion != "":
			// The coordinator would keep this transaction in doubt, with all of its holds.
			return RecoveryProblem("it cannot commit here (%s), but region %s may have committed it and has not recovered", string(reason), failedRegion)
		}
	}
	return nil
}

// taskEnded hands the outcome to whatever waits for it.
func (r *Request) taskEnded() Action {
	if r.task.role == forRefund {
		return r.reread(ReadingPayer, r.checks.accounts()...)
	}
	r.previous = r.task.Operation
	return r.intent.ended(r, &r.task.outcome)
}
