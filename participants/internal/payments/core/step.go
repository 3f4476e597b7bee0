package core

import (
	"fmt"
	"maps"
)

// State says which answer a request is waiting for. docs/reference/payment-steps.md is generated from these comments.
type State string

// The states of a request. An ordinary payment passes Choosing, Judging, Screening and Executing.
const (
	// Choosing reads the accounts that turn the client's request into an operation.
	Choosing State = "choosing"
	// Judging reads the operation's accounts, and looks for an earlier outcome in its log.
	Judging State = "judging"
	// Screening applies the risk rules to a new payment.
	Screening State = "screening"
	// BindingKey stores the key of a payment that follows a refusal, before that payment starts.
	BindingKey State = "binding key"
	// LookingUp asks whether an attempt exists, before a later attempt starts or an obstacle is reported.
	LookingUp State = "looking up"
	// Retiring makes the log refuse the earlier attempts of an operation that is too large for the arbiter.
	Retiring State = "retiring"
	// Executing starts or joins an attempt.
	Executing State = "executing"
	// CheckingRecovery reads the payer again after an operator's abort, to learn whether a failed region may still contradict it.
	CheckingRecovery State = "checking recovery"
	// CheckingRefusal reads the order again before a refusal is stored, because another attempt's commit may have caused it.
	CheckingRefusal State = "checking refusal"
	// LearningStamp reads the stamp with which another request has committed the payment.
	LearningStamp State = "learning stamp"
	// Completing submits a logged commit again, to learn its times and post the branches that a failover has lost.
	Completing State = "completing"
	// Recording stores the receipts of an outcome.
	Recording State = "recording"

	// PreparingRefund reads a refund's accounts, to tell a repeat from a new refund.
	PreparingRefund State = "preparing refund"
	// ReadingPayer reads the accounts of a new refund once its payment is complete.
	ReadingPayer State = "reading payer"
	// CheckingDebit asks whether the buyer's home has posted the payment that a new refund returns.
	CheckingDebit State = "checking debit"
	// PreparingReversal reads the buyer of a paid order before its reversal is logged.
	PreparingReversal State = "preparing reversal"
	// ListingUnlogged asks for the refunds that the buyer has received and no order in its region has logged.
	ListingUnlogged State = "listing unlogged"
	// LookingUpUnlogged asks whether one of those refunds is still in progress.
	LookingUpUnlogged State = "looking up unlogged"
	// CheckingUnlogged asks whether the merchant's home has logged that refund.
	CheckingUnlogged State = "checking unlogged"
	// RecheckingAmount reads the order again before a reversal's refund starts.
	RecheckingAmount State = "rechecking amount"

	// LookingUpReplay asks whether the coordinator knows a logged commit that is to be replayed.
	LookingUpReplay State = "looking up replay"
	// PreparingReplay reads the accounts of a commit that the coordinator has lost.
	PreparingReplay State = "preparing replay"
	// CheckingReplay asks which branches are posted, and checks the others in advance.
	CheckingReplay State = "checking replay"
	// Replaying makes the coordinator post the commit in every region.
	Replaying State = "replaying"
	// VerifyingReplay asks whether every live region has posted every branch.
	VerifyingReplay State = "verifying replay"

	// Finished waits for nothing.
	Finished State = "finished"
)

// Request is the progress of one pass over a client's request. It is never stored: after a crash or a conflict, a new pass starts
// from the accounts. It is a value, and Step changes nothing that two copies share.
type Request struct {
	State State
	// View has the accounts that the request has read. The caller must not change it.
	View View
	// Delayed says why a commit has no receipt yet. The commit is answered anyway, and a follow-up writes the receipt.
	Delayed error

	// participant is the service's name in the registry, which is part of every gid.
	participant string
	intent      Intent
	nowMS       int64
	// order is the account from which the intent chose the operation.
	order Snapshot
	// previous is the operation that this request has ended before the current one, if any.
	previous Operation

	task    task
	attempt attempts
	notes   notes
	checks  refundChecks
}

// Begin returns a new request and its first action. known has accounts that the caller has just read, and may be nil.
func Begin(participant string, intent Intent, known View) (Request, Action) {
	r := Request{participant: participant, intent: intent, View: known}
	action := r.read(Choosing, intent.accounts()...)
	return r, action
}

// Step takes the answer to a request's last action, and returns the next action. nowMS only stamps a payment and tests expiry;
// no safety argument depends on it.
func Step(r Request, answer Answer, nowMS int64) (Request, Action) {
	r.nowMS = nowMS
	if len(answer.Accounts) > 0 {
		merged := make(View, len(r.View)+len(answer.Accounts))
		maps.Copy(merged, r.View)
		maps.Copy(merged, answer.Accounts)
		r.View = merged
	}
	action := r.dispatch(answer)
	return r, action
}

func (r *Request) dispatch(answer Answer) Action {
	switch r.State { // A failure in these states need not fail the request.
	case Screening:
		return r.screened(answer)
	case LookingUp:
		return r.lookedUp(answer)
	case LearningStamp:
		return r.stampRead(answer)
	case Completing:
		return r.completed(answer)
	case BindingKey, Retiring, Recording:
		return r.noteAnswered(answer)
	}
	if answer.Err != nil {
		return r.fail(answer.Err)
	}
	switch r.State {
	case Choosing:
		return r.intent.choose(r)
	case Judging:
		return r.judge()
	case Executing:
		return r.attemptAnswered(answer)
	case CheckingRecovery:
		return r.recoveryChecked()
	case CheckingRefusal:
		return r.refusalChecked()
	case PreparingRefund:
		return r.refundPrepared()
	case ReadingPayer:
		return r.askForDebit()
	case CheckingDebit:
		return r.debitChecked(answer.Replies[0])
	case PreparingReversal:
		return r.reversalPrepared()
	case ListingUnlogged:
		return r.unloggedListed(answer.Replies[0])
	case LookingUpUnlogged:
		return r.unloggedLookedUp(answer)
	case CheckingUnlogged:
		return r.unloggedChecked(answer.Replies[0])
	case RecheckingAmount:
		return r.amountRechecked()
	case LookingUpReplay:
		return r.replayLookedUp(answer)
	case PreparingReplay:
		return r.replayPrepared()
	case CheckingReplay:
		return r.replayChecked(answer.Replies)
	case Replaying:
		return r.replayed(answer.Transaction)
	case VerifyingReplay:
		return r.replayVerified(answer.Replies)
	}
	return r.fail(fmt.Errorf("a request in state %q expects no answer", r.State))
}

// await makes next the state that takes the action's answer.
func (r *Request) await(next State, action Action) Action {
	r.State = next
	return action
}

// read asks for those accounts that the view lacks. It ignores empty ids.
func (r *Request) read(next State, ids ...string) Action {
	return r.await(next, Read{IDs: r.View.lacking(ids)})
}

// reread is read after a change, which outdates the whole view.
func (r *Request) reread(next State, ids ...string) Action {
	r.View = nil
	return r.read(next, ids...)
}

// refresh reads one account again, and keeps the others.
func (r *Request) refresh(next State, id string) Action {
	r.View = maps.Clone(r.View)
	delete(r.View, id)
	return r.read(next, id)
}

func (r *Request) succeed(result any) Action { return r.await(Finished, Finish{Result: result}) }

func (r *Request) fail(err error) Action { return r.await(Finished, Finish{Err: err}) }
