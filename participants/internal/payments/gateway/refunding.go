package gateway

import (
	"context"
	"errors"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
)

// This file sends refunds to their channel.
//
// A failed refund frees its amount for another one, so it must not have moved money. A refusal proves that only for its own request.
// Each request is therefore counted in the payment before it is sent, and none is counted after a refusal is stored. If there
// were several, a later query of the wallet decides. A card acquirer has no query, so an operator does.

// refundQueryDelay lets an earlier request that is still running at a wallet become visible to its query.
const refundQueryDelay = 10 * time.Second

func (s *Service) driveRefunds(ctx context.Context, c *settings.Settings, p *Payment) (all error) {
	for _, r := range p.Refunds {
		if r.ready(s.Store.Now()) {
			all = errors.Join(all, s.driveRefund(ctx, c, p, r))
		}
	}
	return all
}

func (r *refund) ready(now time.Time) bool { return r.active() && !now.Before(r.CheckAt) }

// queried reports whether the channel is only asked about the refund from now on.
func (r *refund) queried() bool { return r.Reference != "" || r.Refusal != "" }

func (s *Service) driveRefund(ctx context.Context, c *settings.Settings, p *Payment, seen *refund) error {
	if !seen.queried() {
		_, counted, err := s.updatePayment(ctx, p.ID, func(p *Payment) (accounting.Counters, error) {
			if r := p.refundNumbered(seen.RefundNo); r != nil && r.ready(s.Store.Now()) && !r.queried() {
				r.Requests++
				r.CheckAt = s.Store.Clock().Add(c.ChannelTimeout())
			}
			return nil, nil
		})
		if !counted {
			return err
		}
	}
	result, err := s.callAbout(ctx, c, p, p.attemptNumbered(seen.Attempt), func(adapter channel.Channel, ctx context.Context, o channel.Order) (channel.Result, error) {
		return adapter.Refund(ctx, channel.Refund{Order: o, ID: seen.ID, Amount: seen.Amount, Created: seen.Created, Reference: seen.Reference, Code: seen.Refusal})
	})
	if err != nil {
		return err
	}
	_, _, err = s.updatePayment(ctx, p.ID, func(p *Payment) (accounting.Counters, error) {
		r := p.refundNumbered(seen.RefundNo)
		switch {
		case r == nil:
		case r.State == Failed && result.State == channel.Refunded:
			s.Log.Error("a channel has paid a refund that is recorded as failed; reconciliation will list it", "refund", r.ID)
		case r.State != Processing:
		case result.State != channel.Declined, result.Reference != "", r.Requests <= 1, seen.queried() && r.Reference == seen.Reference:
			return p.refundAnswered(r, result, s.moment(c))
		case p.Request.Method == channel.Card:
			r.Review = result.Code
		default:
			return p.refundAnswered(r, channel.Result{State: channel.Processing, Code: result.Code, Wait: refundQueryDelay}, s.moment(c))
		}
		return nil, nil
	})
	return err
}
