package core

import (
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/mutant"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// This file has the checks before a new refund. A region that loses its disks can leave a transaction with only some of its branches,
// and the order's log alone would then allow two wrong refunds:
//  1. The order has logged a payment whose debit is lost. A refund would return money that was never taken.
//  2. The buyer has received a refund that the order has lost. Another refund would return the same money again.
//     The buyer's entry does not name the order, but its gid names the merchant's slot. All new refunds from that slot to the buyer
//     therefore wait. The entry is not compacted until the order has logged the refund.
//
// A failover after the checks could lose a refund that they have seen logged. The coordinator therefore starts the new refund only
// in the epoch in which the order was read before them.

// refundChecks is the progress of those checks.
type refundChecks struct {
	// refund is being checked. next is submitted with key if it passes: the refund itself, or the reversal that will need it.
	refund, next Operation
	key          string
	// unlogged has the gids of the buyer's refunds that are still to be explained.
	unlogged []string
	// credited is the attempt of this very refund that the buyer has received, or "".
	credited string
	// epoch is that of the order's slot before the checks.
	epoch int64
}

func (c refundChecks) accounts() []string { return append(c.refund.Accounts(), c.key) }

func (c refundChecks) buyer() string { return AccountID(KindBuyer, "", c.refund.Refund.Buyer) }

func (r *Request) submitRefund(op Operation, key string) Action {
	r.checks = refundChecks{refund: op, next: op, key: key}
	return r.read(PreparingRefund, r.checks.accounts()...)
}

func (r *Request) checksPassed() Action {
	action := r.submit(r.checks.next, r.checks.key)
	r.task.credited, r.task.checkedIn = r.checks.credited, r.checks.epoch
	return action
}

func (r *Request) refundPrepared() Action {
	op := r.checks.refund
	r.order = r.View[op.Account]
	r.checks.epoch = r.order.epoch
	charge := r.order.chargeOf(op.Refund)
	switch {
	case r.order.outcome(op).decided(), charge.Pay == nil: // Without the charge, the order's try waits for it.
		return r.checksPassed()
	case !r.order.lacksTransaction(op) && r.View[r.checks.buyer()].Stale == nil: // The open try may be the repeat of a lost refund.
		return r.listUnlogged()
	case !r.order.lacksTransaction(op):
		return r.checksPassed()
	}
	if paid := r.order.outcome(charge.Operation); r.View.unconfirmed(paid) {
		r.task = task{outcome: *paid, role: forRefund}
		return r.completeCommit()
	}
	return r.askForDebit()
}

// askForDebit starts check 1.
func (r *Request) askForDebit() Action {
	charge := r.order.chargeOf(r.checks.refund.Refund)
	switch buyer := r.View[r.checks.buyer()]; {
	case buyer.Stale != nil:
		return r.fail(buyer.Stale)
	case charge.Imported, mutant.On(mutant.RefundWithoutDebit):
		return r.listUnlogged()
	}
	return r.await(CheckingDebit, Ask{Questions: []string{charge.PostedQuestion()}})
}

func (r *Request) debitChecked(reply *client.AccountValue) Action {
	switch buyer := r.checks.buyer(); {
	case reply.GetError() != "":
		return r.fail(Unavailable(reply, "is the buyer's home"))
	case string(reply.GetValue()) != "false": // An older release does not know the question.
		return r.listUnlogged()
	case r.View[buyer].Holds > 0: // The debit's confirm may be in flight.
		return r.fail(ErrBusy)
	default:
		return r.fail(RecoveryProblem("the payment's debit of %s is not posted since a failover, so it cannot be refunded before lockstep region recover has completed it", buyer))
	}
}

// submitReversal delays a new reversal by check 2, because an older release would then refuse the repeat of a lost refund.
func (r *Request) submitReversal(op Operation) Action {
	order := r.View[op.Account]
	charge := order.Charge()
	if charge.Pay == nil || order.reversal() != nil {
		return r.submit(op, "")
	}
	r.checks = refundChecks{next: op, refund: RefundOf(charge, payment.RefundRequest{RefundNo: op.Reverse.ReversalNo, Amount: order.Refundable(charge)})}
	return r.read(PreparingReversal, r.checks.buyer())
}

func (r *Request) reversalPrepared() Action {
	if r.reversesToClosedBuyer() {
		return r.fail(Refusal("account_closed"))
	}
	if r.View[r.checks.buyer()].Stale != nil { // The reversal does not wait for the buyer's region. Its refund will.
		return r.checksPassed()
	}
	return r.listUnlogged()
}

// listUnlogged starts check 2.
func (r *Request) listUnlogged() Action {
	buyer := r.checks.buyer()
	if r.View[buyer].Received == 0 || mutant.On(mutant.IgnoreLostRefunds) {
		return r.checksPassed()
	}
	return r.await(ListingUnlogged, Ask{Questions: []string{unloggedQuestion(buyer, r.checks.refund.Account)}})
}

func (r *Request) unloggedListed(reply *client.AccountValue) Action {
	var unlogged UnloggedRefunds
	if err := decodeReply(reply, "is the buyer's home", &unlogged); err != nil {
		return r.fail(err)
	}
	op, own := r.creditedAmong(unlogged.Gids)
	if own == "" {
		if unfunded := r.View[op.Account].unfundedRefund(op.Refund); unfunded != nil {
			return r.fail(InDoubtProblem("the order has refund %s, but not its payment %s since a failover; repeat that payment's original request first", unfunded.RefundNo, unfunded.Charge))
		}
		return r.explainUnlogged(unlogged.Gids)
	}
	// This request repeats a lost refund. It completes it, so it waits for no other.
	order := r.View[op.Account]
	r.checks.credited = own
	if r.checks.next.Refund != nil {
		r.checks.refund, r.checks.next = op, op
	}
	if err := order.creditedConflict(op); err != nil && order.lacksTransaction(op) { // A refusal would be wrong: the buyer has the money.
		return r.fail(InDoubtProblem("%s has received this refund, but its order has lost it in a failover and cannot log it now (%s)", r.checks.buyer(), string(refusalIn(err))))
	}
	return r.recheckAmount()
}

// creditedAmong returns the refund that is being checked, and its attempt among some gids or "". If its payment was lost too, and has
// committed again under another gid, the original named another attempt of that payment. The result is then the original.
func (r *Request) creditedAmong(gids []string) (_ Operation, credited string) {
	op := r.checks.refund
	if len(gids) == 0 {
		return op, ""
	}
	charges := []string{op.Refund.Charge}
	for attempt := range MaxAttempts {
		charges = append(charges, withAttempt(op.Refund.Charge, attempt))
	}
	for _, charge := range charges {
		refund := *op.Refund
		refund.Charge = charge
		original := Operation{Account: op.Account, Refund: &refund}
		first := original.GidOf(r.participant, 0)
		if i := slices.IndexFunc(gids, func(gid string) bool { return isSameOperation(gid, first) }); i >= 0 {
			return original, gids[i]
		}
	}
	return op, ""
}

// explainUnlogged passes a refund that is not lost, because the buyer's region only lags. Such a refund is either being confirmed,
// or logged in the order's home. The questions have this order, so that a refund that ends between them is not taken for lost.
// A record without a commit is the repeat of a lost refund, because only a commit posts a credit. That repeat may never be logged.
func (r *Request) explainUnlogged(gids []string) Action {
	r.checks.unlogged = gids
	if len(gids) == 0 {
		return r.recheckAmount()
	}
	return r.await(LookingUpUnlogged, LookUp{Gid: gids[0]})
}

func (r *Request) unloggedLookedUp(answer Answer) Action {
	tx, gids := answer.Transaction, r.checks.unlogged
	if answer.Kind == Found && tx.Committed() && !tx.Ended() && tx.GetLabels()[rebuiltLabel] == "" {
		return r.explainUnlogged(gids[1:])
	}
	return r.await(CheckingUnlogged, Ask{Questions: []string{Event{Operation: r.checks.refund, Gid: gids[0]}.PostedQuestion()}})
}

func (r *Request) unloggedChecked(reply *client.AccountValue) Action {
	var isLogged bool
	if err := decodeReply(reply, "is the merchant's home", &isLogged); err != nil {
		return r.fail(err)
	}
	gids := r.checks.unlogged
	if !isLogged {
		return r.fail(InDoubtProblem("%s has received refund %s, which its order has lost in a failover; repeat that refund's original request first", r.checks.buyer(), gids[0]))
	}
	return r.explainUnlogged(gids[1:])
}

// recheckAmount is for a reversal's refund. A lost refund may have been logged since the reversal chose its amount,
// and the order would then refuse that amount permanently. After check 2, no other can be logged.
func (r *Request) recheckAmount() Action {
	op := r.checks.refund
	if !r.View[op.Account].isReversalRefund(op) {
		return r.checksPassed()
	}
	return r.reread(RecheckingAmount, op.Account)
}

func (r *Request) amountRechecked() Action {
	op := r.checks.refund
	if order := r.View[op.Account]; order.outcome(op).State == "" && !order.isReversalRefund(op) {
		return r.fail(ErrBusy)
	}
	return r.checksPassed()
}

// isReversalRefund reports whether op is the refund that the order's reversal still needs.
func (a Account) isReversalRefund(op Operation) bool {
	due := a.ReversalRefund()
	return due.Refund != nil && Digest(due) == Digest(op)
}

// committed returns the logged commit with a gid, or the zero event.
func (a Account) committed(gid string) Event {
	return a.Events.first(func(e Event) bool { return e.Gid == gid })
}

// reversesToClosedBuyer reports whether a new reversal's refund is certain to be refused. The reversal is then not logged, because
// that refusal would be final and the reversal would stop every other refund, also after the buyer is reopened.
func (r *Request) reversesToClosedBuyer() bool {
	buyer, order := r.View[r.checks.buyer()], r.View[r.checks.next.Account]
	status, _ := buyer.Status()
	isCurrent := buyer.Stale == nil && order.Stale == nil && buyer.FailedRegion == "" && order.FailedRegion == ""
	return isCurrent && status == StatusClosed && r.checks.refund.Refund.Amount > 0
}
