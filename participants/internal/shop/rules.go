package shop

import (
	"slices"

	"github.com/lockstep-tx/lockstep/participants/mutant"
)

// admit decides whether an account may log an operation. It runs in the account's home, with the account locked.
func (a account) admit(op operation) error {
	if err := a.conflict(op); err != nil {
		return err
	}
	return a.mustWait(op)
}

// mustWait returns errBusy for a conflict with an open transaction, which may still abort.
func (a account) mustWait(op operation) error {
	if a.Pending.any(op.waitsFor) || a.Holds > 0 && op.competesWithChannels() {
		return errBusy
	}
	return nil
}

// hasRefundOf reports whether the order has refunded a payment that it has not logged. Slots are replicated independently, so a region
// that loses its disks can leave that. The refund proves the commit, and no later reversal or payment may refuse its repeat:
// the buyer would keep the refund without the debit.
func (a account) hasRefundOf(e event) bool {
	return e.Pay != nil && len(a.refundsOf(e)) > 0 && a.committed(e.Gid).Pay == nil
}

// waitsFor reports whether the outcome of the open event e could make op invalid.
func (op operation) waitsFor(e event) bool {
	switch {
	case op.Bind != "":
		return false
	case op.Receipt != nil:
		return op.Receipt.contradicts(e)
	case op.Reverse != nil: // A reversal is logged at once, and then waits for an open payment.
		return e.Reverse != nil
	}
	return e.Receipt == nil
}

// contradicts reports whether e binds the receipt's key to another operation.
func (r *receipt) contradicts(e event) bool {
	if r.Key != "" && r.Key == e.stampedKey() {
		return digest(e.operation) != digest(r.Of)
	}
	return r.Key != "" && e.Receipt != nil && e.Receipt.Key == r.Key && digest(e.Receipt.Of) != digest(r.Of)
}

// conflict checks an operation against the committed events.
func (a account) conflict(op operation) error {
	switch {
	case op.competesWithChannels() && a.Claims > 0 && a.Holds == 0:
		return errDuplicateOrder
	case op.Pay != nil:
		return a.payConflict(op)
	case op.Refund != nil:
		return a.refundConflict(op.Refund)
	case op.Status != "":
		return a.statusConflict(op)
	case op.Reverse != nil && a.reversal() != nil:
		return errReversed
	case op.Reserve != nil && a.reservation().Reserve != nil:
		return errDuplicateOrder
	case op.Release && a.reservationState() != reserved:
		return refusal("order_taken")
	case op.Receipt != nil && a.Events.any(op.Receipt.contradicts):
		return errBusy // The request starts over and finds the key's operation.
	case op.Receipt != nil && a.unbindsKey(op.Receipt):
		return errBusy
	case op.Open != nil && a.opening() != nil:
		return errAccountExists
	case op.Deposit != nil && len(a.Events) > 0:
		return errDuplicateDeposit
	}
	return nil
}

func (a account) payConflict(op operation) error {
	switch {
	case a.Events.any(isPay):
		return errDuplicateOrder
	case a.reversal() != nil:
		return errReversed
	case op.Pay.Order == "":
		return nil
	}
	if state := a.reservationState(); state != reserved && state != paying || !slices.Equal(op.Reserved, a.reservation().Reserve.Items) {
		return refusal("order_gone")
	}
	return nil
}

func (a account) refundConflict(r *refund) error {
	for _, o := range a.outcomes() {
		if o.Refund == nil || o.Refund.RefundNo != r.RefundNo {
			continue
		}
		// A lost refund keeps its number, and only its own repeat may complete it.
		if o.decided() || o.lostGid != "" && digest(o.Refund) != digest(r) {
			return errDuplicateRefund
		}
	}
	charge := a.committed(r.Charge)
	reversal := a.reversal()
	switch {
	case charge.Pay == nil: // A refund names only a committed charge, so a failed region has yet to return it.
		return errBusy
	case charge.Pay.Buyer != r.Buyer, r.Duplicate == (r.Charge == a.charge().Gid):
		return refusal("no_payment")
	case r.Amount > a.refundable(charge) && !mutant.On(mutant.RefundBeyondPayment),
		reversal != nil && !r.Duplicate && r.RefundNo != reversal.ReversalNo: // The reversal returns all that is left.
		return refusal("refund_exceeds_payment")
	}
	return nil
}

func (a account) statusConflict(op operation) error {
	switch status, next := a.status(); {
	case a.opening() == nil:
		return notOpen(op.Account)
	case op.Sequence != next:
		return errBusy
	case status == statusClosed && a.available() == 0: // A failover can leave a balance in a closed account.
		return refusal("account_closed")
	case op.Status == statusClosed && (a.available() != 0 || a.Holds != 0):
		return errAccountNotEmpty
	}
	return nil
}
