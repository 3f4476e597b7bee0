package gateway

import (
	"slices"
	"time"
)

// This file derives what has happened to a payment's money. A stored outcome never changes, so corrections and adjustments are
// added to it here.

// isCharged reports whether the order's own amount is posted.
func (p *Payment) isCharged() bool {
	for _, a := range p.Adjustments {
		if orderIDPattern.MatchString(a.Number) {
			return a.Action == ActionBook
		}
	}
	return p.Outcome == Paid
}

// isCollected also covers an unpaid order of which an adjustment has found money at the channel.
// It is false for a sale that no statement lists, once adjustments have taken all of it back.
func (p *Payment) isCollected() bool {
	if len(p.Adjusted) > 0 && p.collected() == 0 && p.verdict().IsUnlisted {
		return false
	}
	return p.isCharged() || p.adjustedTotal() > 0
}

// collected is what the channel has collected and has not taken back, before any refund.
func (p *Payment) collected() int64 { return p.kept() + p.refunded() }

func (p *Payment) isCorrected() bool { return len(p.Adjustments)+len(p.Adjusted) > 0 }

func (p *Payment) adjustedTotal() (total int64) {
	for _, a := range p.Adjusted {
		total += a.Amount
	}
	return total
}

// kept is the sum of the payment's postings at its channel. A chargeback after a refund can make it negative.
func (p *Payment) kept() int64 {
	total := p.corrected() + p.adjustedTotal() - p.RefundTotal(Refunded)
	if p.Outcome == Paid {
		total += p.Request.Amount
	}
	return total
}

// returned is the running total that conversions round, so that returning everything returns exactly the gross.
func (p *Payment) returned() int64 { return p.Request.Amount - p.kept() }

// refundable leaves out what an open case says that the payer may already have.
func (p *Payment) refundable() int64 {
	return max(0, p.kept()-p.RefundTotal(Processing)-p.verdict().Disputed)
}

// refundSource returns a new refund's Attempt, and the most that one refund can return. An adjustment may have found that another
// attempt was collected too. A channel returns only its own order's money, so such a second charge is refunded first.
func (p *Payment) refundSource(amount int64) (attempt string, most int64) {
	own := p.refundable()
	for _, a := range p.Attempts {
		if a == p.collecting() {
			continue
		}
		left := min(p.refundable(), p.leftOf(a))
		if amount <= left {
			return a.OrderID, left
		}
		own -= left
		most = max(most, left)
	}
	return "", max(most, own)
}

// leftOf is for an attempt that is not the collecting one.
func (p *Payment) leftOf(a *attempt) (left int64) {
	for _, made := range p.Adjusted {
		if made.Attempt == a.OrderID {
			left += made.Amount
		}
	}
	for _, r := range p.Refunds {
		if r.Attempt == a.OrderID && r.State != Failed {
			left -= r.Amount
		}
	}
	return max(0, left)
}

// attemptNumbered returns the collecting attempt for "".
func (p *Payment) attemptNumbered(orderID string) *attempt {
	if i := slices.IndexFunc(p.Attempts, func(a *attempt) bool { return a.OrderID == orderID }); i >= 0 {
		return p.Attempts[i]
	}
	return p.collecting()
}

// collecting returns the attempt that has the money, or else the latest. It never changes once a refund is possible.
func (p *Payment) collecting() *attempt {
	if p.Outcome == Paid {
		return p.last()
	}
	for _, a := range p.Attempts {
		if p.adjustmentOf(a.OrderID) != nil {
			return a
		}
	}
	for _, a := range p.Attempts {
		if len(p.Adjusted) > 0 && p.Adjusted[0].Attempt == a.OrderID {
			return a
		}
	}
	return p.last()
}

// result returns the state and the reason that clients see.
func (p *Payment) result() (State, string) {
	switch {
	case p.isCollected():
		return Paid, ""
	case p.Outcome == Paid:
		return Failed, reasonReversed
	}
	return p.State(), p.Reason
}

// refundResult is result for a refund.
func (p *Payment) refundResult(r *refund) (_ State, code string) {
	switch a := p.adjustmentOf(r.ID); {
	case a == nil:
		return r.State, r.Code
	case a.Action == ActionBook:
		return Refunded, ""
	}
	return Failed, reasonReversed
}

// refunded sums the refunds that the payer has received.
func (p *Payment) refunded() (total int64) {
	for _, r := range p.Refunds {
		if state, _ := p.refundResult(r); state == Refunded {
			total += r.Amount
		}
	}
	return total
}

// paidAt returns the statement's time for a booked payment.
func (p *Payment) paidAt() time.Time {
	if a := p.adjustmentOf(p.collecting().OrderID); a != nil {
		return a.ListedAt
	}
	return p.PaidAt
}
