package shop

import (
	"cmp"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/participants/inventory"
	"github.com/lockstep-tx/lockstep/participants/mutant"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// This file derives an order's state from its log. The result does not depend on the order in which events arrived.

// The states of a reservation.
const (
	reserved = "reserved"
	paying   = "paying"
	sold     = "sold"
	released = "released"
)

// outcome is what an account's log says about one operation.
type outcome struct {
	// event is the committed attempt, or else the latest known one.
	event
	// state is Paid for any committed operation, and empty for an unknown one.
	state                payment.State
	reason               string
	createdMS, decidedMS int64
	// keys are those of its receipts. See also hasKey.
	keys []string
	// acknowledged means that the operation has a receipt. complete means that it has one with its decision,
	// or a committed stamp instead of any.
	acknowledged, complete bool
	// lostGid is a commit that a receipt reports, although the order has logged none of this operation. In a replica it may be in flight.
	// In the home, a failover has lost it or an operator has aborted it, and no money has moved.
	lostGid string
}

func (o *outcome) decided() bool { return o.state == payment.Paid || o.state == payment.Refused }

// hasKey reports whether a key's account is permanently bound to the operation.
func (o *outcome) hasKey(key string) bool {
	return slices.Contains(o.keys, key) || key != "" && o.state == payment.Paid && key == o.stampedKey()
}

// completeByStamp makes o a commit that needs no receipt.
func (o *outcome) completeByStamp() {
	o.state = payment.Paid
	o.complete = true
	o.createdMS, o.decidedMS = o.Stamp.AtMS, o.Stamp.AtMS
}

func (o *outcome) add(r *receipt) {
	o.acknowledged = true
	o.createdMS = earliest(o.createdMS, r.CreatedMS)
	if r.Key != "" {
		o.keys = append(slices.Clip(o.keys), r.Key) // A copy of o may share the array.
	}
	if o.state == "" || o.state != payment.Paid && r.State != payment.Processing {
		o.state, o.reason, o.Gid = r.State, r.Reason, r.Gid
	}
	if r.State == o.state && o.decided() {
		o.complete, o.decidedMS = true, earliest(o.decidedMS, r.DecidedMS)
	}
}

// earliest ignores an unknown time, which is 0.
func earliest(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

// outcomes returns the account's operations except receipts, oldest first.
func (a account) outcomes() (all []*outcome) {
	byDigest := map[string]*outcome{}
	of := func(op operation) *outcome {
		id := ""
		if len(a.Pending)+len(a.Events) > 1 { // Most orders have one event, which needs no digest.
			id = digest(op)
		}
		if byDigest[id] == nil {
			byDigest[id] = &outcome{event: event{operation: op}}
			all = append(all, byDigest[id])
		}
		return byDigest[id]
	}
	for _, e := range a.Pending.where(isRequest) {
		*of(e.operation) = outcome{event: e, state: payment.Processing}
	}
	for _, e := range a.Events.where(isRequest) {
		*of(e.operation) = outcome{event: e, state: payment.Paid}
	}
	for _, e := range a.Events {
		if r := e.Receipt; r != nil {
			if o := of(r.Of); a.lacksCommit(r) && !mutant.On(mutant.ReceiptIsPayment) {
				o.lostGid, o.decidedMS = r.Gid, earliest(o.decidedMS, r.DecidedMS)
				o.add(&receipt{Gid: r.Gid, State: payment.Processing, CreatedMS: r.CreatedMS, Key: r.Key})
			} else {
				o.add(r)
			}
		}
	}
	for _, o := range all {
		if o.state == payment.Paid && o.Stamp != nil && !o.acknowledged && o.Gid == a.indexedStamp().Gid {
			o.completeByStamp()
		}
	}
	const last = 1 << 62
	slices.SortStableFunc(all, func(x, y *outcome) int { return cmp.Compare(cmp.Or(x.createdMS, last), cmp.Or(y.createdMS, last)) })
	return all
}

// lacksCommit reports whether r says that its operation has committed, while the log has neither its open try nor a commit of any attempt.
func (a account) lacksCommit(r *receipt) bool {
	if r.State != payment.Paid || a.Pending.any(func(e event) bool { return e.Gid == r.Gid }) {
		return false
	}
	return a.committed(r.Gid).Gid == "" && !a.Events.any(func(e event) bool { return isRequest(e) && digest(e.operation) == digest(r.Of) })
}

// lacksTransaction reports whether the log has no outcome and no open try of an operation. It may still have a receipt that has
// acknowledged the operation.
func (a account) lacksTransaction(op operation) bool {
	o := a.outcome(op)
	return !o.decided() && !a.Pending.any(func(e event) bool { return e.Gid == o.Gid })
}

// lostPayments returns the acknowledged payments that have moved no money, until the order is paid or reversed.
func (a account) lostPayments() []*outcome {
	if a.charge().Pay != nil || a.Collected > 0 || a.reversal() != nil || !a.Events.any(func(e event) bool { return e.Receipt != nil }) {
		return nil
	}
	return slices.DeleteFunc(a.outcomes(), func(o *outcome) bool { return o.Pay == nil || o.lostGid == "" })
}

func (a account) outcome(op operation) *outcome {
	id := sync.OnceValue(func() string { return digest(op) })
	for _, o := range a.outcomes() {
		if digest(o.operation) == id() {
			return o
		}
	}
	return &outcome{event: event{operation: op}}
}

func isRequest(e event) bool       { return e.Receipt == nil }
func isPay(e event) bool           { return e.Pay != nil }
func paysReservation(e event) bool { return e.Pay != nil && e.Pay.Order != "" }

// charge returns the committed payment, or the zero event. If a failover left several, it prefers one with ordinary refunds.
// The others are duplicates, and so are all if a channel has collected the order.
func (a account) charge() (best event) {
	if a.Collected > 0 {
		return event{}
	}
	for _, e := range a.Events.where(isPay) {
		refunds := a.refundsOf(e)
		switch {
		case refunds.any(func(r event) bool { return r.Refund.Duplicate }):
		case len(refunds) > 0:
			return e
		case best.Pay == nil:
			best = e
		}
	}
	return best
}

// soldAndEarned returns the stock that a payment sold and the points that it earned.
func (e event) soldAndEarned() ([]inventory.Item, int64) {
	return slices.Concat(e.Pay.Items, e.Reserved), e.Pay.Amount / minorUnitsPerPoint
}

func (a account) refundsOf(charge event) events {
	return a.Events.where(func(e event) bool { return e.Refund != nil && e.Refund.Charge == charge.Gid })
}

func (a account) refundable(charge event) int64 {
	left := charge.Pay.Amount
	for _, e := range a.refundsOf(charge) {
		left -= e.Refund.Amount
	}
	return left
}

// refundNumbered returns the refund with a number, or nil. It prefers a paid one.
func (a account) refundNumbered(number string) (found *outcome) {
	for _, o := range a.outcomes() {
		if o.Refund != nil && o.Refund.RefundNo == number && (found == nil || o.state == payment.Paid) {
			found = o
		}
	}
	return found
}

func (a account) reversal() *payment.ReversalRequest {
	return a.Events.first(func(e event) bool { return e.Reverse != nil }).Reverse
}

func (a account) reservation() event {
	return a.Events.first(func(e event) bool { return e.Reserve != nil })
}

// reservationState returns "" if the order has reserved nothing.
func (a account) reservationState() string {
	switch {
	case a.reservation().Reserve == nil:
		return ""
	case a.Events.any(paysReservation):
		return sold
	case a.Events.any(func(e event) bool { return e.Release }):
		return released
	case a.Pending.any(paysReservation):
		return paying
	}
	return reserved
}

// expiresMS returns when the reservation expires, or 0 if that is not known yet.
func (o *outcome) expiresMS() int64 {
	if o.Reserve == nil || !o.complete {
		return 0
	}
	return o.decidedMS + o.Reserve.TTL().Milliseconds()
}
