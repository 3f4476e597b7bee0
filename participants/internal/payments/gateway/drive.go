package gateway

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/mutant"
)

// Drive advances a payment until it must wait. poll also queries an order that waits for its payer.
// Several processes may drive one payment at once. ended is set only if this process has committed the outcome.
func (s *Service) Drive(ctx context.Context, p *Payment, poll bool) (ended *Payment, _ error) {
	// Without the key, an attempt or a refund's request would be recorded as sent, and then count as lost.
	if _, err := s.cardToken(p); err != nil && (p.Outcome == "" || p.RefundTotal(Processing) > 0) {
		p.unchoose()
		return nil, err
	}
	for changed := true; changed; {
		c, err := s.Settings.Current(ctx)
		if err != nil {
			p.unchoose()
			return nil, err
		}
		switch a, now := p.last(), s.Store.Now(); {
		case p.chosen != nil:
			p, changed, err = s.begin(ctx, c, p, p.chosen)
		case p.Outcome != "" && p.written.Version > 0 && len(p.Refunds) == 0:
			return p, nil
		case p.Outcome != "":
			return nil, s.driveRefunds(ctx, c, p)
		case p.Stop == "" && !now.Before(p.Expires):
			p, changed, err = s.updatePayment(ctx, p.ID, func(p *Payment) (accounting.Counters, error) { p.stop(reasonExpired, now); return nil, nil })
		case p.State() == Challenged, a.Review != "":
			return nil, nil
		case !a.open(), a.State == Closing && mutant.On(mutant.SecondChannelWhileUnknown):
			p, changed, err = s.attempt(ctx, c, p)
		case a.State == Starting && !now.Before(a.Takeover):
			p, changed, err = s.onAttempt(ctx, p, func(p *Payment) (accounting.Counters, error) { p.started(channel.Result{}, true, now); return nil, nil })
		case a.State == Capturing, a.State == Closing, a.State == AwaitingPayer && (poll || p.Stop != ""):
			p, changed, err = s.resolve(ctx, c, p)
		default:
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// onAttempt applies edit only if the latest attempt is still as the caller saw it.
func (s *Service) onAttempt(ctx context.Context, seen *Payment, edit func(*Payment) (accounting.Counters, error)) (*Payment, bool, error) {
	ifUnchanged := func(p *Payment) (accounting.Counters, error) {
		if p.Outcome != "" || p.last().OrderID != seen.last().OrderID || p.last().State != seen.last().State {
			return nil, nil
		}
		return edit(p)
	}
	if seen.written.Version > 0 { // The commit fails if that version is outdated. Without a commit, only a read tells.
		p, changed, err := s.editPayment(ctx, seen.ID, store.Account{Record: seen.written}, ifUnchanged)
		if changed || errors.Is(err, store.ErrUnavailable) {
			return p, changed, err
		}
	}
	return s.updatePayment(ctx, seen.ID, ifUnchanged)
}

type channelCall func(channel.Channel, context.Context, channel.Order) (channel.Result, error)

// call makes one call to the channel of the collecting attempt.
func (s *Service) call(ctx context.Context, c *settings.Settings, p *Payment, f channelCall) (channel.Result, error) {
	name := p.collecting().Channel
	adapter, known := s.Channels[name]
	if !known {
		return channel.Result{}, fmt.Errorf("channel %s is missing from this process's channels file", name)
	}
	token, err := s.cardToken(p)
	if err != nil {
		return channel.Result{}, err
	}
	order := p.order()
	order.CardToken = token
	ctx, cancel := context.WithTimeout(ctx, c.ChannelTimeout())
	defer cancel()
	result, err := f(adapter, ctx, order)
	if err != nil {
		return channel.Result{}, fmt.Errorf("channel %s, order %s: %w", name, p.last().OrderID, err)
	}
	return result, nil
}

// resolve captures, queries or closes the open attempt. Without an answer the attempt stays open.
func (s *Service) resolve(ctx context.Context, c *settings.Settings, p *Payment) (*Payment, bool, error) {
	methods := map[State]channelCall{Capturing: channel.Channel.Capture, AwaitingPayer: channel.Channel.Query, Closing: channel.Channel.Close}
	result, err := s.call(ctx, c, p, methods[p.last().State])
	if err != nil {
		return p, false, err
	}
	now, changed, err := s.onAttempt(ctx, p, func(p *Payment) (accounting.Counters, error) { return p.answered(result, s.moment(c)) })
	if err == nil && result.State == channel.Paid && now.Outcome != "" && now.Outcome != Paid && now.last().Returned.IsZero() {
		s.Log.Error("a channel has collected an order that is recorded as unpaid; reconciliation will list it", "order", p.last().OrderID)
	}
	return now, changed, err
}

func (s *Service) moment(c *settings.Settings) moment {
	now := s.Store.Clock()
	return moment{now, c.Day(now)}
}
