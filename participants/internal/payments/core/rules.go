package core

import (
	"slices"

	"github.com/lockstep-tx/lockstep/participants/mutant"
)

// admit decides whether an account may log an operation. It runs in the account's home, with the account locked.
func (a Account) admit(op Operation) error {
	if err := a.conflict(op); err != nil {
		return err
	}
	return a.mustWait(op)
}

// mustWait returns ErrBusy for a conflict with an open transaction, which may still abort.
func (a Account) mustWait(op Operation) error {
	if a.Pending.Any(op.waitsFor) || a.Holds > 0 && (op.competesWithChannels() || op.Release || op.Sell || op.Reserve != nil) {
		return ErrBusy
	}
	return nil
}

// hasRefundOf reports whether the order has refunded a payment of which it has logged no attempt. The refund proves the commit,
// and no later reversal or payment may refuse its repeat: the buyer would keep the refund without the debit.
func (a Account) hasRefundOf(e Event) bool { return a.refundedAttempt(e) != "" }

// refundedAttempt returns the gid that such a refund names, or "".
func (a Account) refundedAttempt(e Event) string {
	if e.Pay == nil {
		return ""
	}
	refund := a.RefundsWithoutPayment().first(func(r Event) bool { return isSameOperation(r.Refund.Charge, e.Gid) }).Refund
	if refund == nil {
		return ""
	}
	return refund.Charge
}

// unfundedRefund returns a refund that r's buyer has received without its payment, or nil. r must wait for that payment:
// the buyer may have paid the order again instead, and would get back more than that.
func (a Account) unfundedRefund(r *RefundOperation) *RefundOperation {
	return a.RefundsWithoutPayment().first(func(e Event) bool { return e.Refund.Buyer == r.Buyer && !r.Duplicate }).Refund
}

// waitsFor reports whether the outcome of the open event e could make op invalid.
func (op Operation) waitsFor(e Event) bool {
	switch {
	case op.Bind != "":
		return false
	case op.Receipt != nil:
		return op.Receipt.contradicts(e)
	case op.Reverse != nil: // A reversal is logged at once, and then waits for an open payment.
		return e.Reverse != nil || e.Refund != nil && e.Refund.RefundNo == op.Reverse.ReversalNo
	}
	return e.Receipt == nil
}

// contradicts reports whether e binds the receipt's key to another operation.
func (r *Receipt) contradicts(e Event) bool {
	if r.Key != "" && r.Key == e.stampedKey() {
		return Digest(e.Operation) != Digest(r.Of)
	}
	return r.Key != "" && e.Receipt != nil && e.Receipt.Key == r.Key && Digest(e.Receipt.Of) != Digest(r.Of)
}

// conflict checks an operation against the committed events.
func (a Account) conflict(op Operation) error {
	switch {
	case op.competesWithChannels() && a.Claims > 0 && a.Holds == 0 && !mutant.On(mutant.IgnoreChannelClaims):
		return errDuplicateOrder
	case op.Pay != nil:
		return a.payConflict(op)
	case op.Refund != nil:
		return a.refundConflict(op.Refund)
	case op.Status != "":
		return a.statusConflict(op)
	case op.Reverse != nil && a.reversal() != nil:
		return errReversed
	case op.Reverse != nil && a.hasUsedNumber(op.Reverse.ReversalNo):
		return errDuplicateRefund
	case op.Reserve != nil && (a.reservation().Reserve != nil || a.Unrelated > 0):
		return errDuplicateOrder
	case op.Release && (a.reservationState() != reserved || a.isClaimedForSale()), op.Sell && !a.NeedsSale():
		return Refusal("order_taken")
	case op.Receipt != nil && a.Events.Any(op.Receipt.contradicts):
		return ErrBusy // The request starts over and finds the key's operation.
	case op.Receipt != nil && a.unbindsKey(op.Receipt):
		return ErrBusy
	case op.Open != nil && a.Opening() != nil:
		return errAccountExists
	case op.Deposit != nil && a.Events.Any(isRequest):
		return errDuplicateDeposit
	case op.Withdraw != nil && len(a.Events) > 0:
		return errDuplicateWithdrawal
	}
	return nil
}

func (a Account) payConflict(op Operation) error {
	switch {
	case a.Events.Any(IsPay):
		return errDuplicateOrder
	case a.reversal() != nil:
		return errReversed
	case op.Pay.Order == "":
		return nil
	}
	if state := a.reservationState(); state != reserved && state != paying || !slices.Equal(op.Reserved, a.reservation().Reserve.Items) {
		return Refusal("order_gone")
	}
	return nil
}

func (a Account) refundConflict(r *RefundOperation) error {
	for _, o := range a.Outcomes() {
		if o.Refund == nil || o.Refund.RefundNo != r.RefundNo {
			continue
		}
		// A lost refund keeps its number, and only its own repeat may complete it.
		if o.decided() || o.LostGid != "" && Digest(o.Refund) != Digest(r) {
			return errDuplicateRefund
		}
	}
	charge := a.chargeOf(r)
	switch {
	case charge.Pay == nil: // A refund names only a committed charge, so a failed region has yet to return it.
		return ErrBusy
	case charge.Pay.Buyer != r.Buyer, r.Duplicate == (charge.Gid == a.Charge().Gid):
		return Refusal("no_payment")
	case r.Amount > a.Refundable(charge) && !mutant.On(mutant.RefundBeyondPayment),
		a.awaitsReversalRefund() && !r.Duplicate && r.RefundNo != a.reversal().ReversalNo: // The reversal returns all that is left.
		return Refusal("refund_exceeds_payment")
	case a.awaitsReversalRefund() && !r.Duplicate && r.Amount < a.Refundable(charge) && a.refundNumbered(r.RefundNo) == nil && len(a.LostRefunds()) == 0: // It would use up the reversal's number.
		return ErrBusy
	case a.unfundedRefund(r) != nil:
		return ErrBusy
	}
	return nil
}

// hasUsedNumber reports whether a reversal could not return the rest of the payment, because a refund has its number.
func (a Account) hasUsedNumber(number string) bool {
	made, charge := a.refundNumbered(number), a.Charge()
	if made == nil || charge.Pay == nil || a.Refundable(charge) <= 0 {
		return false
	}
	return made.decided() || made.LostGid == "" && made.Refund.Amount != a.Refundable(charge)
}

// awaitsReversalRefund reports whether the order is reversed, and no refund with the reversal's number is decided.
// If that refund was refused, for example by a closed buyer, only ordinary refunds can return the money.
func (a Account) awaitsReversalRefund() bool {
	reversal := a.reversal()
	if reversal == nil {
		return false
	}
	made := a.refundNumbered(reversal.ReversalNo)
	return made == nil || !made.decided()
}

// creditedConflict replaces conflict for a refund that the buyer has received. Logging it pays nothing more, so neither a reversal,
// the amount nor its number refuses it. The merchant is then debited, and GET /state names any excess.
func (a Account) creditedConflict(op Operation) error {
	switch charge := a.chargeOf(op.Refund); {
	case a.outcome(op).decided():
		return errDuplicateRefund
	case charge.Pay == nil:
		return ErrBusy
	case charge.Pay.Buyer != op.Refund.Buyer:
		return Refusal("no_payment")
	}
	return nil
}

func (a Account) statusConflict(op Operation) error {
	switch status, next := a.Status(); {
	case a.Opening() == nil:
		return notOpen(op.Account)
	case op.Sequence != next:
		return ErrBusy
	case status == StatusClosed && !a.mayBeReopened():
		return Refusal("account_closed")
	case op.Status == StatusClosed && (a.Available() != 0 || a.Holds != 0 || a.Claims > 0):
		return errAccountNotEmpty
	}
	return nil
}

// mayBeReopened reports whether a closed buyer has money, which a failover can leave, or payments that can still be refunded.
func (a Account) mayBeReopened() bool { return a.Available() != 0 || a.Spent > a.Received }
