package core

import "github.com/lockstep-tx/lockstep/participants/payment"

// This file converts an order's history to the API's types.

func (o *outcome) Field() string {
	if o.State != payment.Refused {
		return ""
	}
	return payment.NewProblem(o.Reason, "", "").Field
}

func (a Account) asPayment(o *outcome) *payment.Payment {
	p := &payment.Payment{ID: payment.PaymentID(o.Pay.Merchant, o.Pay.OrderNo), Request: *o.Pay, State: o.State, Reason: o.Reason,
		Field: o.Field(), Gid: o.Gid, CreatedMS: o.CreatedMS, DecidedMS: o.DecidedMS}
	if charge := a.Charge(); Digest(charge.Operation) == Digest(o.Operation) {
		p.Gid = charge.Gid
	}
	if o.LostGid != "" && o.State == payment.Processing && a.reversal() != nil && !a.Pending.Any(IsPay) {
		p.State, p.Reason = payment.Refused, string(errReversed)
	}
	p.Refunded = p.Amount - a.Refundable(Event{Operation: o.Operation, Gid: p.Gid})
	if p.State == payment.Paid && a.reversal() != nil && (p.Refunded >= p.Amount || a.awaitsReversalRefund()) {
		p.Reason = string(errReversed)
	}
	return p
}

// current returns the payment that represents the order: the paid one, an open one, or the last refused one. It may return nil.
func (a Account) current() (found *outcome) {
	if charge := a.Charge(); charge.Pay != nil {
		return a.outcome(charge.Operation)
	}
	for _, o := range a.Outcomes() {
		if o.Pay != nil && (found == nil || found.State == payment.Refused || found.LostGid != "" && o.State != payment.Refused || o.State == payment.Paid) {
			found = o
		}
	}
	return found
}

// Payment returns nil if nobody has paid or reversed the order.
func (a Account) Payment() *payment.Payment {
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

// paymentState is the index column for the State of Payment, or "" if that is nil. It is cheap for a paid order.
func (a Account) paymentState() payment.State {
	// Older releases index a lost payment as paid. Another value would make their rows look altered.
	if a.Charge().Pay != nil || a.Events.Any(func(e Event) bool { return e.Receipt != nil && e.Receipt.Of.Pay != nil && a.lacksCommit(e.Receipt) }) {
		return payment.Paid
	}
	if o := a.current(); o != nil {
		return o.State
	}
	if a.reversal() != nil {
		return payment.Refused
	}
	return ""
}

func (o *outcome) AsRefund() *payment.Refund {
	_, ref, _ := SplitID(o.Account)
	return &payment.Refund{Payment: PaymentPrefix + ref, RefundRequest: o.Refund.RefundRequest, Currency: o.Refund.Currency, State: o.State, Reason: o.Reason,
		Field: o.Field(), Gid: o.Gid, CreatedMS: o.CreatedMS, DecidedMS: o.DecidedMS}
}

// Order returns nil if the order has reserved nothing.
func (a Account) Order() *payment.Order {
	e := a.reservation()
	if e.Reserve == nil {
		return nil
	}
	return &payment.Order{ID: payment.OrderID(e.Reserve.Merchant, e.Reserve.OrderNo), OrderRequest: *e.Reserve,
		State: a.visibleReservationState(), ExpiresMS: a.outcome(e.Operation).expiresMS()}
}

// IsLost reports whether the order's payment was acknowledged, is not logged, and is not being repeated.
func (a Account) IsLost() bool {
	if a.paymentState() != payment.Paid || a.Charge().Pay != nil || a.Pending.Any(IsPay) {
		return false
	}
	return a.current().LostGid != "" && a.Payment().State == payment.Processing
}
