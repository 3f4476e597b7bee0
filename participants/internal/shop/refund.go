package shop

import (
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/payment"
)

// Refund returns part of a payment. Its result is a *payment.Refund. It fails with errNotPaid if the order shows no payment;
// the caller must then make sure that no failed region can return one.
//
// A repeated refund is not paid twice:
//  1. The same request gives the same operation. refundOf uses only the request and the committed payment, and no key or time.
//  2. If the order's log has that operation's outcome, judge returns it and starts no new transaction.
//  3. If the request does not see it there, it submits the same gids as the original, and at most one commits; see attempts.go.
//  4. The same number with another amount is another operation. The order's try refuses it under a lock; see refundConflict.
//  5. If a region has lost the order's log with its disks, the buyer's entry stops all other refunds; see refundchecks.go.
type Refund struct {
	// Account is the order's.
	Account string
	payment.RefundRequest
	Key string
}

func (q Refund) accounts() []string { return []string{q.Account} }

func (q Refund) choose(r *Request) Action {
	order := r.View[q.Account]
	charge := order.charge()
	if charge.Pay == nil {
		return r.fail(order.whyNotRefundable())
	}
	op := refundOf(charge, q.RefundRequest)
	if earlier := order.refundNumbered(q.RefundNo); earlier != nil && earlier.Refund.Amount == q.Amount {
		op = earlier.operation // A failover may have given the order another charge since.
	}
	if err := order.hasRoom(op); err != nil {
		return r.fail(err)
	}
	return r.submitRefund(op, keyID(op.Account, q.Key))
}

func (Refund) ended(r *Request, o *outcome) Action { return r.succeed(o.asRefund()) }

func refundOf(charge event, in payment.RefundRequest) operation {
	return operation{Account: charge.Account, Refund: &refund{RefundRequest: in, Charge: charge.Gid, Buyer: charge.Pay.Buyer, Currency: charge.Pay.Currency}}
}

// whyNotRefundable is for an order without a charge.
func (a account) whyNotRefundable() error {
	switch p := a.payment(); {
	case a.Collected > 0:
		return errDuplicateOrder
	case p != nil && p.State != payment.Refused && !a.isLost(): // Its confirm may be in flight.
		return errBusy
	}
	return errNotPaid
}

// Reverse cancels an order whether or not it is paid. Its result is a *payment.Reversal.
// Logging the reversal stops new payments and refunds; one refund then returns the rest.
type Reverse struct{ payment.ReversalRequest }

func (q Reverse) accounts() []string { return []string{orderID(q.Merchant, q.OrderNo)} }

func (q Reverse) choose(r *Request) Action {
	id := orderID(q.Merchant, q.OrderNo)
	order := r.View[id]
	if isLogged := r.previous.Account != ""; !isLogged {
		return r.submitReversal(operation{Account: id, Reverse: &q.ReversalRequest})
	}
	op := order.reversalRefund()
	if made := order.refundNumbered(q.ReversalNo); made != nil && order.lacksTransaction(made.operation) { // A failover has left only its receipt.
		op = made.operation
	}
	if r.previous.Refund == nil && op.Refund != nil && order.failedRegion == "" {
		return r.submitRefund(op, "")
	}
	return r.succeed(order.asReversal(q.ReversalRequest))
}

func (Reverse) ended(r *Request, o *outcome) Action { return r.reread(Choosing, o.Account) }

// reversalRefund returns the refund that a reversal still needs, or the zero operation.
// Its amount is part of its gid and depends on all earlier refunds, so it must wait while a failed region may have more of them.
func (a account) reversalRefund() operation {
	reversal, charge := a.reversal(), a.charge()
	if reversal == nil || charge.Pay == nil || a.refundable(charge) <= 0 || a.Pending.any(isRequest) || a.refundNumbered(reversal.ReversalNo) != nil {
		return operation{}
	}
	return refundOf(charge, payment.RefundRequest{RefundNo: reversal.ReversalNo, Amount: a.refundable(charge)})
}

func (snap snapshot) asReversal(in payment.ReversalRequest) *payment.Reversal {
	out := &payment.Reversal{ReversalRequest: in, Payment: payment.PaymentID(in.Merchant, in.OrderNo), State: string(payment.Processing)}
	charge, made := snap.charge(), snap.refundNumbered(in.ReversalNo)
	if made != nil && made.state == payment.Paid {
		out.Amount = made.Refund.Amount
	}
	switch {
	case snap.Pending.any(isRequest), charge.Pay == nil && snap.missing(nil) != nil:
	case charge.Pay == nil, snap.refundable(charge) <= 0:
		out.State = payment.ReversalDone
	case made == nil, !made.decided(), snap.stale != nil:
	case made.state == payment.Refused:
		out.State, out.Reason = string(payment.Refused), made.reason
	default:
		out.State, out.Reason = string(payment.Refused), fmt.Sprintf("%d is not returned: an earlier refund has the number %s", snap.refundable(charge), in.ReversalNo)
	}
	return out
}
