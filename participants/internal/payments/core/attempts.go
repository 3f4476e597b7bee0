package core

import (
	"errors"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/mutant"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// This file follows an operation's attempts, of which at most one commits.
//
// An attempt's gid is a digest of the operation followed by a number, so every copy of a request, in any region, submits the same
// gids. The coordinator decides a gid once, and a participant posts each of its branches once. It remains to show that two different
// gids of one operation never both commit:
//  1. A request moves to the next gid only when the previous one has aborted and released its holds. An abort cancels every branch,
//     so it cannot end if a branch of a lost commit with that gid has survived.
//  2. A failover can hide an abort from the new owner, which starts at the first gid again. Every later attempt therefore has global
//     durability: the new owner posts its commit before it serves, and the log then refuses the first attempt.
//     If the attempt is too large for the arbiter, a small global transaction first retires the earlier ones in the log.
//  3. A failover can hide a commit too. The new owner aborts the first attempt only if the failed region cannot have committed it
//     (ADR 9), or by an operator's decision. That is no proof, so no later attempt starts until the failed region has recovered.

// MaxAttempts is the number of aborted transactions after which a payment or refund is refused, whatever their reasons.
const MaxAttempts = 20

// These are part of the coordinator's API; see docs/reference/search.md.
const (
	rebuiltLabel  = "lockstep.rebuilt"
	replayLabel   = "lockstep.replay"
	epochLabel    = "lockstep.epoch"
	operatorLabel = "lockstep.aborted_by_operator"
)

// operatorsReason starts the reason of an operator's abort. Coordinators up to d8093132 set no label.
const operatorsReason = "operator: "

// attempts is a request's position among the attempts of its task.
type attempts struct {
	// Event is the current attempt.
	Event
	// obstacle is reported instead of starting an attempt. An attempt that exists takes precedence, because it may have committed.
	obstacle error
	// isNew means that the coordinator did not know the attempt when this request looked it up.
	isNew bool
	// last is what the coordinator has said about the attempt.
	last client.State
}

func (r *Request) startAttempts() Action {
	t := &r.task
	if t.State == "" {
		t.Stamp = r.newStamp()
		r.addAuthor()
		t.Returns = r.View[t.Account].paymentReturnedBy(t.Refund)
	}
	r.attempt.Event = t.Event
	if r.attempt.obstacle != nil {
		return r.lookUp(LookingUp, r.attempt.Event)
	}
	return r.execute(Executing, r.attempt.Event)
}

func (r *Request) lookUp(next State, e Event) Action {
	return r.await(next, LookUp{Gid: e.GidOf(r.participant, e.Attempt), Region: r.View[e.Payer()].Region})
}

func (r *Request) execute(next State, e Event) Action {
	tx := e.Transaction(r.participant)
	if e.PostsElsewhere() && r.task.checkedIn > 0 {
		if tx.Labels == nil {
			tx.Labels = map[string]string{}
		}
		tx.Labels[epochLabel] = strconv.FormatInt(r.task.checkedIn, 10)
	}
	return r.await(next, Execute{Tx: tx, Region: r.View[e.Payer()].Region, IsReceipt: e.Receipt != nil, Survives: r.View[e.Payer()].Survives,
		MayAnswerAtCommit: next == Executing && e.Stamp != nil && r.task.role == forClient})
}

func (r *Request) lookedUp(answer Answer) Action {
	a, tx := &r.attempt, answer.Transaction
	a.isNew = answer.Kind == NotFound
	// A temporary obstacle would also keep an open attempt from ending, so only a decided one is worth following.
	mustWait := Retryable(a.obstacle)
	switch {
	case a.isNew && a.obstacle != nil, mustWait && !tx.Committed() && !tx.Ended():
		return r.fail(a.obstacle)
	case answer.Kind == Failed:
		return r.fail(answer.Err)
	case tx.Ended(), mustWait:
		return r.attemptAnswered(answer)
	case a.isNew && a.PostsElsewhere() && !a.fitsArbiter(r.participant): // rule 2
		return r.writeNotes(Retiring, a.retirement())
	}
	return r.execute(Executing, a.Event)
}

func (r *Request) attemptAnswered(answer Answer) Action {
	a, tx := &r.attempt, answer.Transaction
	a.last = tx
	byOperator := tx.Aborted() && (tx.GetLabels()[operatorLabel] != "" || strings.HasPrefix(tx.GetReason(), operatorsReason))
	switch {
	case tx.Committed():
		return r.recordCommit(answer)
	case byOperator && a.PostsElsewhere() && !mutant.On(mutant.TrustOperatorsAbort), tx.Aborted() && a.Deposit != nil && a.Author != nil:
		// The view may be from before the failover, so only a read after the abort can show that the recovery has ended.
		return r.refresh(CheckingRecovery, a.Payer())
	}
	return r.notCommitted()
}

// recoveryChecked applies rule 3. If the failed region had committed the attempt, its recovery has logged it, and the log refuses the next;
// see refusalChecked.
func (r *Request) recoveryChecked() Action {
	switch payer := r.View[r.attempt.Payer()]; {
	case payer.FailedRegion != "" && r.attempt.Author != nil:
		return r.fail(RecoveryProblem("transaction %s has aborted, and the next attempt waits until region %s has recovered", r.attempt.last.GetGid(), payer.FailedRegion))
	case payer.FailedRegion != "":
		return r.fail(RecoveryProblem("an operator has aborted transaction %s, but region %s may have committed it and has not recovered", r.attempt.last.GetGid(), payer.FailedRegion))
	case payer.Stale != nil:
		return r.fail(payer.Stale)
	}
	return r.notCommitted()
}

// notCommitted ends the attempts or moves to the next. A payment, refund or withdrawal can end in any state; another operation commits or fails.
func (r *Request) notCommitted() Action {
	a, tx := &r.attempt, r.attempt.last
	reason, isRefusal := abortReason(tx)
	isRefundedPayment := a.lost && a.Pay != nil // It has committed once, so a refusal would be untrue.
	isFinal := isRefusal || a.Attempt+1 >= MaxAttempts && !isRefundedPayment
	switch log := r.View[a.Account]; {
	case !a.storesRefusal():
	case tx.Aborted() && tx.GetGid() == r.task.credited: // A refusal would be untrue, and another attempt would pay again.
		return r.fail(InDoubtProblem("%s has received this refund, but its order has lost it in a failover and its repeat %s has aborted (%s); "+
			"an operator must run lockstep region divergence post --gid for it", r.checks.buyer(), tx.GetGid(), string(reason)))
	case tx.Aborted() && isFinal && log.blocked: // The failed region may have committed a later attempt.
		return r.fail(log.Missing(nil))
	case tx.Aborted() && isFinal && (a.Attempt > 0 || reason.isDuplicate()):
		return r.refresh(CheckingRefusal, a.Account)
	case !tx.Aborted() && a.hasReceipts(), tx.Aborted() && isFinal:
		return r.record(Recording, receiptOf(a.Operation, tx))
	}
	return r.nextAttempt(reason)
}

// refusalChecked stores a refusal, unless the operation itself has caused it. A recovery may have logged another attempt's commit
// since the request read the order. The log had that commit before it refused, so a read after the refusal finds it.
func (r *Request) refusalChecked() Action {
	a := &r.attempt
	log := r.View[a.Account]
	reason, _ := abortReason(a.last)
	switch logged := log.outcome(a.Operation); {
	case logged.State == payment.Paid:
		r.task.outcome = *logged
		return r.completeCommit()
	case log.Stale != nil:
		return r.fail(log.Stale)
	case reason == errDuplicateRefund && logged.LostGid != "" && !errors.Is(log.conflict(a.Operation), errDuplicateRefund):
		// An older release takes the lost refund's own receipt for a duplicate. Each repeat tries once more, also beyond MaxAttempts.
		if a.isNew {
			return r.fail(InDoubtProblem("this refund was lost in a failover, and the release in region %s refuses its repeat; upgrade the payment service there", log.Region))
		}
		return r.nextAttempt(reason)
	}
	return r.record(Recording, receiptOf(a.Operation, a.last))
}

// nextAttempt follows an attempt that has not committed for a reason.
func (r *Request) nextAttempt(reason Refusal) Action {
	a, tx := &r.attempt, r.attempt.last
	if err := noFurtherAttempt(tx, reason, a.isNew); err != nil { // rule 1
		return r.fail(err)
	}
	a.Attempt++
	r.addAuthor() // The aborted attempt may have been another sender's.
	a.Author = r.task.Author
	if r.View[a.Payer()].FailedRegion != "" {
		a.Stamp = nil // see rule 2 in stamp.go
	}
	return r.lookUp(LookingUp, a.Event)
}

// noFurtherAttempt returns nil if the next attempt may follow one that has not committed. A pass starts at most one attempt after
// its first, so that the next one is judged on accounts that were read again.
func noFurtherAttempt(tx client.State, reason Refusal, isNew bool) error {
	switch {
	case !tx.Ended():
		return InDoubtProblem("transaction %s is still in progress", tx.GetGid())
	case isNew && reason == "account_at_risk":
		return RecoveryProblem("the at-risk policy limits an account until its failed region has recovered")
	case isNew:
		return ErrBusy
	}
	return nil
}

// retirement makes e's log refuse the attempts before e in every region, also after a failover. They must have aborted.
// It uses fields that older releases store unchanged.
func (e Event) retirement() Operation {
	return Operation{Account: e.Account, Bind: Digest(e.Operation), Sequence: e.Attempt}
}

// retires reports whether op is a retirement.
func (op Operation) retires() bool { return op.Bind != "" && op.Sequence > 0 }

// firstAttempt returns the first attempt of op that is not retired.
func (a Account) firstAttempt(op Operation) (first int) {
	for _, e := range a.Events {
		if e.retires() && e.Bind == Digest(op) {
			first = max(first, e.Sequence)
		}
	}
	return first
}
