package gateway

import (
	"cmp"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
)

// This file has the payment's state machine. It does no I/O.

// The reasons why a payment is not paid.
const (
	reasonRisk            = "risk"
	reasonChallengeFailed = "challenge_failed"
	reasonDeclined        = "declined"
	reasonNoChannel       = "channel_unavailable"
	reasonExpired         = "expired"
	reasonMerchant        = "closed_by_merchant"
	reasonOperator        = "failed_by_operator"
	reasonReversed        = "reversed"
	reasonChannelClosed   = "closed_by_channel"
)

// The codes of an attempt that do not come from its channel.
const (
	codeLostResponse = "lost_response"
	codeNotSent      = "not_sent"
)

// moment is the time of a transition, with its business day.
type moment struct {
	time.Time
	day string
}

func (p *Payment) finish(outcome State, reason string, now time.Time) {
	p.Outcome, p.Reason = outcome, reason
	p.Notices.Add(p.event("payment."+string(outcome), p.ID), now)
}

// stop allows no further attempt, and closes the open one. A capture still wins, and a wallet order is queried once more first.
func (p *Payment) stop(reason string, now time.Time) {
	if p.Outcome != "" {
		return
	}
	p.Stop = cmp.Or(p.Stop, reason)
	switch a := p.last(); {
	case a.State == Authorized:
		a.State, a.Code = Closing, p.Stop
		a.Abandoned = true
	case a.open():
	case p.Stop == reasonExpired, p.Stop == reasonMerchant, p.Stop == reasonChannelClosed:
		p.finish(Closed, p.Stop, now)
	default:
		p.finish(Failed, p.Stop, now)
	}
}

// proceed applies the decisions that were waiting for the attempt's current state.
func (p *Payment) proceed(now time.Time) {
	if p.Stop != "" {
		p.stop(p.Stop, now)
	} else if a := p.last(); a.State == Authorized && p.Capture {
		a.State = Capturing
	}
}

// started records the result of Start. unknown means that there was none.
func (p *Payment) started(result channel.Result, unknown bool, now time.Time) {
	a := p.last()
	a.Takeover, a.Reference, a.Code = time.Time{}, result.Reference, result.Code
	a.Approval = result.Approval
	switch {
	case !unknown && result.State == channel.Authorized:
		a.State = Authorized
	case !unknown && result.State == channel.AwaitingPayer:
		a.State, a.PayURL = AwaitingPayer, result.PayURL
		a.PayParams = result.PayParams
	case !unknown && result.State == channel.Unavailable:
		a.State = Failed
	case !unknown && result.State == channel.Declined:
		a.State, p.Stop = Failed, cmp.Or(p.Stop, reasonDeclined)
	default:
		a.State = Closing
		a.Code = cmp.Or(result.Code, codeLostResponse)
		a.Abandoned = true
		if result.State == channel.PartlyAuthorized {
			p.Stop = cmp.Or(p.Stop, reasonDeclined)
		}
	}
	p.proceed(now)
}

// answered records a channel's later answer about an open attempt. It ignores an answer that decides nothing.
func (p *Payment) answered(result channel.Result, now moment) (accounting.Counters, error) {
	a := p.last()
	defer func() {
		if !a.open() { // A call that was still running has answered the question.
			a.Review = ""
		}
	}()
	switch ended := result.State == channel.Closed || result.State == channel.Declined; {
	case result.State == channel.Paid:
		if result.Amount != p.Request.Amount || result.Currency != p.Request.Currency {
			return nil, fmt.Errorf("channel %s collected %d %s for order %s, which is for %d %s; nothing was posted",
				a.Channel, result.Amount, result.Currency, a.OrderID, p.Request.Amount, p.Request.Currency)
		}
		var posting accounting.Counters
		a.State, a.Code, a.Reference = Paid, "", cmp.Or(result.Reference, a.Reference)
		p.PaidAt = cmp.Or(result.Time, now.Time).UTC()
		p.Legs, posting = p.sale().Paid(now.day)
		p.finish(Paid, "", now.Time)
		return posting, nil
	case result.State == channel.Undetermined:
		a.Review = cmp.Or(a.Review, result.Code)
	case ended && a.State == Capturing: // The authorization must still be voided.
		a.State, a.Code, p.Stop = Closing, result.Code, cmp.Or(p.Stop, reasonDeclined)
	case a.State == AwaitingPayer && (ended || p.Stop != ""): // Only Close ensures that the payer cannot try again.
		p.Stop = cmp.Or(p.Stop, reasonChannelClosed)
		a.State, a.Code = Closing, p.Stop
	case result.State == channel.Closed && a.State == Closing:
		if a.State = Closed; result.Code == channel.CodeRefundedByClose {
			a.Code, a.Returned = result.Code, now.Time
		}
		p.proceed(now.Time)
	}
	return nil, nil
}

// refundAnswered records a channel's answer about a refund that is processing.
func (p *Payment) refundAnswered(r *refund, result channel.Result, now moment) (posting accounting.Counters, err error) {
	r.AcceptedAt = cmp.Or(r.AcceptedAt, result.Accepted)
	switch result.State {
	case channel.Refunded:
		r.Legs, posting, err = p.sale().Refunded(now.day, p.returned(), r.Amount)
		r.State, r.RefundedAt = Refunded, cmp.Or(result.Time, now.Time).UTC()
	case channel.Declined:
		r.State, r.Code = Failed, result.Code
	case channel.Undetermined:
		r.Review = cmp.Or(r.Review, result.Code)
		return nil, nil
	default:
		r.Reference = cmp.Or(r.Reference, result.Reference)
		if r.Reference != "" {
			r.CheckAt = time.Time{}
		} else if result.Code != "" {
			r.Refusal = result.Code
			r.CheckAt = now.Add(result.Wait)
		}
		return nil, nil
	}
	r.Review = ""
	r.Refusal = ""
	r.CheckAt = time.Time{}
	e := p.event("refund."+string(r.State), r.ID)
	e.RefundNo, e.Amount, e.Reason = r.RefundNo, r.Amount, r.Code
	p.Notices.Add(e, now.Time)
	return posting, err
}
