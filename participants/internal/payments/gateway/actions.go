package gateway

import (
	"cmp"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// This file has the changes that a merchant can request for an existing payment. A repeat changes nothing.

const maxRefunds = 50

func (p *Payment) wrongState(action string) error {
	return problem.Conflict("wrong_state", "", "the payment is %s and cannot be %s", p.State(), action)
}

func (p *Payment) completeChallenge(passed bool, now time.Time) error {
	result := map[bool]string{true: "passed", false: "failed"}[passed]
	switch {
	case p.Risk.Challenge == result:
	case p.State() != Challenged:
		return problem.Conflict("wrong_state", "", "the payment is %s and has no open challenge", p.State())
	case passed:
		p.Risk.Challenge = result
	default:
		p.Risk.Challenge = result
		p.finish(Denied, reasonChallengeFailed, now)
	}
	return nil
}

func (p *Payment) requestCapture(now time.Time) error {
	switch {
	case !p.Request.ManualCapture:
		return problem.Conflict("wrong_state", "", "the payment was not created with manual_capture")
	case p.Capture:
	case p.State() != Authorized:
		return p.wrongState("captured")
	default:
		p.Capture = true
		p.proceed(now)
	}
	return nil
}

func (p *Payment) requestRefund(in RefundRequest, now time.Time) error {
	if err := cmp.Or(problem.CheckText("refund_no", in.RefundNo, 1, 64), checkAmount(in.Amount)); err != nil {
		return err
	}
	source, left := p.refundSource(in.Amount)
	switch earlier := p.refundNumbered(in.RefundNo); {
	case earlier != nil && earlier.RefundRequest != in:
		return problem.Conflict("duplicate_refund", "refund_no", "the refund number was used with an amount of %d, in minor units of %s", earlier.Amount, p.Request.Currency)
	case earlier != nil:
	case !p.isCollected() && p.isCorrected():
		return problem.Conflict("wrong_state", "", "the payment was corrected, and nothing is charged")
	case !p.isCollected():
		return p.wrongState("refunded")
	case in.Amount > left && p.verdict().Disputed > 0:
		return problem.Refused("refund_exceeds_payment", "amount", "%d of the payment can be refunded while %d is disputed, in minor units of %s", left, p.verdict().Disputed, p.Request.Currency)
	case in.Amount > left:
		return problem.Refused("refund_exceeds_payment", "amount", "%d of the payment can still be refunded, in minor units of %s", left, p.Request.Currency)
	case len(p.Refunds) >= maxRefunds:
		return problem.Refused("too_many_refunds", "", "a payment takes at most %d refunds", maxRefunds)
	case p.isFull():
		return problem.Refused("too_many_refunds", "", "the payment's record has no room for another refund")
	default:
		p.Refunds = append(p.Refunds, &refund{RefundRequest: in, ID: p.ID + "r" + strconv.Itoa(len(p.Refunds)+1), State: Processing, Created: now, Attempt: source})
	}
	return nil
}

// isFull reports whether the payment takes no further request. A channel's answer that did not fit in one transaction could
// never be recorded, so this leaves room for the open refunds to finish, and a reserve for one more and for decisions.
func (p *Payment) isFull() bool {
	const outcomeBytes, reserveBytes = 400, 6 << 10
	stored := func(v any) int { return len(store.Encode(string(store.Encode(v)))) }
	size := stored(p)
	for _, r := range p.Refunds {
		if r.State == Processing {
			size += stored(p.event(messages.TypeRefunded, r.ID)) + stored(r.RefundNo) + outcomeBytes
		}
	}
	return size > store.MaxBytes-reserveBytes
}
