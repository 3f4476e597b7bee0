package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/routing"
)

const (
	maxAttempts = 5
	// takeoverMargin is the time to commit the result of Start before another process treats it as lost.
	takeoverMargin = 5 * time.Second
)

// serves reports whether a channel can take a request now.
func (s *Service) serves(c *settings, name string, r paymentRequest) bool {
	adapter, set := s.Channels[name], c.Channels[name]
	return adapter != nil && adapter.Kind() == r.Method && !set.Disabled && slices.Contains(set.Currencies, r.Currency)
}

// candidates leaves out a channel that has refused this payment. One whose response was lost may be tried again.
func (s *Service) candidates(c *settings, p *payment) (all []routing.Candidate) {
	for _, name := range p.Channels {
		candidate := routing.Candidate{Name: name, Cost: c.Channels[name].Cost.Of(p.Request.Amount, p.Request.Currency)}
		usable := s.serves(c, name, p.Request) && len(p.Attempts) < maxAttempts
		for _, a := range p.Attempts {
			if a.Channel == name {
				candidate.Tries, usable = candidate.Tries+1, usable && a.State != failed
			}
		}
		if usable {
			all = append(all, candidate)
		}
	}
	return all
}

// attempt sends a payment to the best channel. The caller saw no open attempt, and the commit checks that again.
func (s *Service) attempt(ctx context.Context, c *settings, seen *payment) (*payment, bool, error) {
	name, done := s.router.Choose(c.Routing, s.candidates(c, seen))
	p, changed, err := s.onAttempt(ctx, seen, func(p *payment) (books.Counters, error) {
		if now := s.clock(); name == "" {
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

func (p *payment) addAttempt(c *settings, name string, now time.Time) {
	p.Attempts = append(p.Attempts, &attempt{Channel: name, OrderID: p.nextOrderID(), State: starting, Created: now, Takeover: now.Add(c.channelTimeout() + takeoverMargin)})
}

// chooseFirst gives a new payment its first attempt, so that one commit creates it and permits Start.
func (s *Service) chooseFirst(c *settings, p *payment) {
	if p.state() != processing {
		return
	}
	if name, done := s.router.Choose(c.Routing, s.candidates(c, p)); name != "" {
		p.addAttempt(c, name, s.clock())
		p.chosen = done
	}
}

// unchoose tells the router that Start will not be called.
func (p *payment) unchoose() {
	if p.chosen != nil {
		p.chosen(routing.ErrNotCounted)
	}
}

// begin calls Start for the attempt that this process has committed.
func (s *Service) begin(ctx context.Context, c *settings, p *payment, done func(error)) (*payment, bool, error) {
	name := p.last().Channel
	result, err := s.call(ctx, c, p, channel.Channel.Start)
	if errors.Is(err, channel.ErrNotSent) {
		result = channel.Result{State: channel.Unavailable, Code: codeNotSent}
	} else if answer, ok := errors.AsType[channel.CodeError](err); ok {
		result.Code = fmt.Sprintf("%.64s", answer.ChannelCode())
	} else if result.State == channel.Unavailable {
		err = errors.New("the channel is unavailable: " + result.Code)
	}
	if err != nil {
		s.Log.Warn("a channel did not start a payment", "payment", p.ID, "channel", name, "err", err)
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
func (s *Service) recordStart(ctx context.Context, c *settings, seen *payment, result channel.Result) (*payment, bool, error) {
	p, changed, err := s.onAttempt(ctx, seen, func(p *payment) (books.Counters, error) {
		p.started(result, result.State == "", s.clock())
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
