package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/routing"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
)

const (
	maxAttempts = 5
	// takeoverMargin is the time to commit the result of Start before another process treats it as lost.
	takeoverMargin = 5 * time.Second
)

// serves reports whether a channel can take a request now.
func (s *Service) serves(c *settings.Settings, name string, r paymentRequest) bool {
	adapter, set := s.Channels[name], c.Channels[name]
	return adapter != nil && adapter.Kind() == r.Method && !set.Disabled && slices.Contains(set.Currencies, r.Currency)
}

// candidates leaves out a channel that has refused this payment. One whose response was lost may be tried again.
func (s *Service) candidates(c *settings.Settings, p *Payment) (all []routing.Candidate) {
	for _, name := range p.Channels {
		candidate := routing.Candidate{Name: name, Cost: c.Channels[name].Cost.Of(p.Request.Amount, p.Request.Currency)}
		usable := s.serves(c, name, p.Request) && len(p.Attempts) < maxAttempts
		for _, a := range p.Attempts {
			if a.Channel == name {
				candidate.Tries, usable = candidate.Tries+1, usable && a.State != Failed
			}
		}
		if usable {
			all = append(all, candidate)
		}
	}
	return all
}

// attempt sends a payment to the best channel. The caller saw no open attempt, and the commit checks that again.
func (s *Service) attempt(ctx context.Context, c *settings.Settings, seen *Payment) (*Payment, bool, error) {
	name, done := s.router.Choose(c.Routing, s.candidates(c, seen))
	p, changed, err := s.onAttempt(ctx, seen, func(p *Payment) (accounting.Counters, error) {
		if now := s.Store.Clock(); name == "" {
			p.stop(reasonNoChannel, now)
		} else {
			p.addAttempt(c, name, now)
		}
		return nil, nil
	})
	if name == "" {
		return p, changed, err
	}
	if !changed {
		done(routing.ErrNotCounted)
		return p, false, err
	}
	return s.begin(ctx, c, p, done)
}

func (p *Payment) addAttempt(c *settings.Settings, name string, now time.Time) {
	p.Attempts = append(p.Attempts, &attempt{Channel: name, OrderID: p.nextOrderID(), State: Starting, Created: now, Takeover: now.Add(c.ChannelTimeout() + takeoverMargin)})
}

// chooseFirst gives a new payment its first attempt, so that one commit creates it and permits Start.
func (s *Service) chooseFirst(c *settings.Settings, p *Payment) {
	if p.State() != Processing {
		return
	}
	if name, done := s.router.Choose(c.Routing, s.candidates(c, p)); name != "" {
		p.addAttempt(c, name, s.Store.Clock())
		p.chosen = done
	}
}

// unchoose tells the router that Start will not be called.
func (p *Payment) unchoose() {
	if p.chosen != nil {
		p.chosen(routing.ErrNotCounted)
	}
}

// begin calls Start for the attempt that this process has committed.
func (s *Service) begin(ctx context.Context, c *settings.Settings, p *Payment, done func(error)) (*Payment, bool, error) {
	name := p.last().Channel
	result, err := s.call(ctx, c, p, channel.Channel.Start)
	if errors.Is(err, channel.ErrNotSent) {
		result = channel.Result{State: channel.Unavailable, Code: codeNotSent}
	} else if answer, ok := errors.AsType[channel.CodeError](err); ok {
		result.Code = fmt.Sprintf("%.64s", answer.ChannelCode())
	} else if result.State == channel.Unavailable {
		err = fmt.Errorf("channel %s is unavailable: %s", name, result.Code)
	}
	if err != nil {
		s.Log.Warn("a channel did not start a payment", "payment", p.ID, "channel", name, "err", err)
		s.startErrors.note(ctx, name, result, err)
	}
	// One payment must not stop the channel for all merchants.
	repeated := slices.ContainsFunc(p.Attempts[:len(p.Attempts)-1], func(a *attempt) bool { return a.Channel == name })
	if err != nil && (repeated || result.OrderSpecific) {
		err = routing.ErrNotCounted
	}
	done(err)
	return s.recordStart(ctx, c, p, result)
}

// recordStart commits the result of Start, whose State is empty if the outcome is unknown.
func (s *Service) recordStart(ctx context.Context, c *settings.Settings, seen *Payment, result channel.Result) (*Payment, bool, error) {
	p, changed, err := s.onAttempt(ctx, seen, func(p *Payment) (accounting.Counters, error) {
		p.started(result, result.State == "", s.Store.Clock())
		return nil, nil
	})
	if err == nil && !changed && (result.State == channel.Authorized || result.State == channel.PartlyAuthorized) {
		// Another process took over, and its reversal may have preceded this authorization. Nothing will capture it.
		seen.last().Reference = result.Reference
		seen.last().Approval = result.Approval
		_, err = s.call(ctx, c, seen, channel.Channel.Close)
	}
	return p, changed, err
}
