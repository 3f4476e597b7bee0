package shop

import "github.com/lockstep-tx/lockstep/participants/payment"

// This file converts an order's history to the API's types.

func (o *outcome) field() string {
	if o.state != payment.Refused {
		return ""
	}
	return payment.NewProblem(o.reason, "", "").Field
}

func (a account) asPayment(o *outcome) *payment.Payment {
	p := &payment.Payment{ID: payment.PaymentID(o.Pay.Merchant, o.Pay.OrderNo), Request: *o.Pay, State: o.state, Reason: o.reason,
		Field: o.field(), Gid: o.Gid, CreatedMS: o.createdMS, DecidedMS: o.decidedMS}
	if charge := a.charge(); digest(charge.operation) == digest(o.operation) {
		p.Gid = charge.Gid
	}
	if o.lostGid != "" && o.state == payment.Processing && a.reversal() != nil && !a.Pending.any(isPay) {
		p.State, p.Reason = payment.Refused, string(errReversed)
	}
	p.Refunded = p.Amount - a.refundable(event{operation: o.operation, Gid: p.Gid})
	return p
}

// current returns the payment that represents the order: the paid one, an open one, or the last refused one. It may return nil.
func (a account) current() (found *outcome) {
	if charge := a.charge(); charge.Pay != nil {
		return a.outcome(charge.operation)
	}
	for _, o := range a.outcomes() {
		if o.Pay != nil && (found == nil || found.state == payment.Refused || found.lostGid != "" && o.state != payment.Refused || o.state == payment.Paid) {
			found = o
		}
	}
	return found
}

// payment returns nil if nobody has paid or reversed the order.
func (a account) payment() *payment.Payment {
	if o := a.current(); o != nil {
		return a.asPayment(o)
	}
	if r := a.reversal(); r != nil {
		id := payment.PaymentID(r.Merchant, r.OrderNo)
		return &payment.Payment{ID: id, Request: payment.Request{Merchant: r.Merchant, OrderNo: r.OrderNo}, State: payment.Refused,
			Reason: string(errReversed), Gid: "reversal:" + id}
	}
	return nil
}

// paymentState is the index column for the State of payment, or "" if that is nil. It is cheap for a paid order.
func (a account) paymentState() payment.State {
	// Older releases index a lost payment as paid. Another value would make their rows look altered.
	if a.charge().Pay != nil || a.Events.any(func(e event) bool { return e.Receipt != nil && e.Receipt.Of.Pay != nil && a.lacksCommit(e.Receipt) }) {
		return payment.Paid
	}
	if o := a.current(); o != nil {
		return o.state
	}
	if a.reversal() != nil {
		return payment.Refused
	}
	return ""
}

func (o *outcome) asRefund() *payment.Refund {
	_, ref, _ := splitID(o.Account)
	return &payment.Refund{Payment: paymentPrefix + ref, RefundRequest: o.Refund.RefundRequest, State: o.state, Reason: o.reason,
		Field: o.field(), Gid: o.Gid, CreatedMS: o.createdMS, DecidedMS: o.decidedMS}
}

// order returns nil if the order has reserved nothing.
func (a account) order() *payment.Order {
	e := a.reservation()
	if e.Reserve == nil {
		return nil
	}
	return &payment.Order{ID: payment.OrderID(e.Reserve.Merchant, e.Reserve.OrderNo), OrderRequest: *e.Reserve,
		State: a.reservationState(), ExpiresMS: a.outcome(e.operation).expiresMS()}
}

// isLost reports whether the order's payment was acknowledged, is not logged, and is not being repeated.
func (a account) isLost() bool {
	if a.paymentState() != payment.Paid || a.charge().Pay != nil || a.Pending.any(isPay) {
		return false
	}
	return a.current().lostGid != "" && a.payment().State == payment.Processing
}
