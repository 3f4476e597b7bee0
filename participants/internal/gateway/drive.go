package gateway

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
)

// drive advances a payment until it must wait. poll also queries an order that waits for its payer.
// Several processes may drive one payment at once. ended is set only if this process has committed the outcome.
func (s *Service) drive(ctx context.Context, p *payment, poll bool) (ended *payment, _ error) {
	for changed := true; changed; {
		c, err := s.currentSettings(ctx)
		if err != nil {
			p.unchoose()
			return nil, err
		}
		switch a, now := p.last(), s.now(); {
		case p.chosen != nil:
			p, changed, err = s.begin(ctx, c, p, p.chosen)
		case p.Outcome != "" && p.written.Version > 0 && len(p.Refunds) == 0:
			return p, nil
		case p.Outcome != "":
			return nil, s.driveRefunds(ctx, c, p)
		case p.Stop == "" && !now.Before(p.Expires):
			p, changed, err = s.updatePayment(ctx, p.ID, func(p *payment) (books.Counters, error) { p.stop(reasonExpired, now); return nil, nil })
		case p.state() == challenged, a.Review != "":
			return nil, nil
		case !a.open():
			p, changed, err = s.attempt(ctx, c, p)
		case a.State == starting && !now.Before(a.Takeover):
			p, changed, err = s.onAttempt(ctx, p, func(p *payment) (books.Counters, error) { p.started(channel.Result{}, true, now); return nil, nil })
		case a.State == capturing, a.State == closing, a.State == awaitingPayer && (poll || p.Stop != ""):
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
func (s *Service) onAttempt(ctx context.Context, seen *payment, edit func(*payment) (books.Counters, error)) (*payment, bool, error) {
	ifUnchanged := func(p *payment) (books.Counters, error) {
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

// call makes one call to the channel of the latest attempt.
func (s *Service) call(ctx context.Context, c *settings, p *payment, f channelCall) (channel.Result, error) {
	name := p.last().Channel
	adapter, known := s.Channels[name]
	if !known {
		return channel.Result{}, fmt.Errorf("channel %s is missing from this process's channels file", name)
	}
	ctx, cancel := context.WithTimeout(ctx, c.channelTimeout())
	defer cancel()
	result, err := f(adapter, ctx, p.order())
	if err != nil {
		return channel.Result{}, fmt.Errorf("channel %s, order %s: %w", name, p.last().OrderID, err)
	}
	return result, nil
}

// resolve captures, queries or closes the open attempt. Without an answer the attempt stays open.
func (s *Service) resolve(ctx context.Context, c *settings, p *payment) (*payment, bool, error) {
	methods := map[state]channelCall{capturing: channel.Channel.Capture, awaitingPayer: channel.Channel.Query, closing: channel.Channel.Close}
	result, err := s.call(ctx, c, p, methods[p.last().State])
	if err != nil {
		return p, false, err
	}
	now, changed, err := s.onAttempt(ctx, p, func(p *payment) (books.Counters, error) { return p.answered(result, s.moment(c)) })
	if err == nil && result.State == channel.Paid && now.Outcome != "" && now.Outcome != paid && now.last().Returned.IsZero() {
		s.Log.Error("a channel has collected an order that is recorded as unpaid; reconciliation will list it", "order", p.last().OrderID)
	}
	return now, changed, err
}

func (s *Service) moment(c *settings) moment {
	now := s.clock()
	return moment{now, c.day(now)}
}

// clock returns the time as documents store it.
func (s *Service) clock() time.Time { return s.now().UTC().Truncate(time.Millisecond) }
