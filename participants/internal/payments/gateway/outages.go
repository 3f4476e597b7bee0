package gateway

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/channel"
)

// This file tells lockstep region status about channels that fail. Their payments get 422 or 202, like those that are declined or wait for a payer.

const (
	probeEvery   = 5 * time.Second
	probeTimeout = 3 * time.Second
)

// startErrors has the last error of Start that was not about one order, by channel.
type startErrors struct{ byChannel sync.Map }

// startResults says how the channels have answered the calls of Start in one request.
type startResults struct{ refusedOrder, failed bool }

type startResultsKey struct{}

// note records that Start has failed.
func (e *startErrors) note(ctx context.Context, name string, result channel.Result, err error) {
	if !result.OrderSpecific {
		e.byChannel.Store(name, err)
	}
	if results, ok := ctx.Value(startResultsKey{}).(*startResults); ok {
		results.refusedOrder = results.refusedOrder || result.OrderSpecific
		results.failed = results.failed || !result.OrderSpecific
	}
}

// driveForRequest is Drive. The request counts as failed after an error, and if the payment ends because its channels are out of order.
func (s *Service) driveForRequest(ctx context.Context, p *Payment) (ended *Payment, err error) {
	var results startResults
	ended, err = s.Drive(context.WithValue(ctx, startResultsKey{}, &results), p, false)
	branch.ReportFailure(ctx, err)
	if onlyThisOrder := results.refusedOrder && !results.failed; ended != nil && ended.Reason == reasonNoChannel && !onlyThisOrder {
		branch.ReportFailure(ctx, s.startErrors.outage(ended))
	}
	return ended, err
}

// outage describes why no channel could take a payment.
func (e *startErrors) outage(p *Payment) error {
	all := fmt.Errorf("no channel could take a %s payment", p.Request.Method)
	for _, name := range p.Channels {
		last, _ := e.byChannel.Load(name)
		if err, failed := last.(error); failed {
			all = fmt.Errorf("%w; %w", all, err)
		}
	}
	return all
}

// ProbeChannels returns an error if none of a method's channels accepts a connection, and the pause before the next probe.
func (s *Service) ProbeChannels(ctx context.Context) (time.Duration, error) {
	if len(s.Channels) == 0 {
		return probeEvery, nil
	}
	c, err := s.Settings.Current(ctx)
	if err != nil {
		return probeEvery, fmt.Errorf("read the settings: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(c.Channels)), func(name string) bool { return s.Channels[name] == nil || c.Channels[name].Disabled })
	results := make([]error, len(names))
	var probes sync.WaitGroup
	for i, name := range names {
		if adapter, ok := s.Channels[name].(channel.Connector); ok {
			probes.Go(func() { results[i] = adapter.Connect(ctx) })
		}
	}
	probes.Wait()
	reachable := map[channel.Kind]bool{}
	for i, name := range names {
		if results[i] == nil {
			reachable[s.Channels[name].Kind()] = true
		}
	}
	for i, name := range names {
		if kind := s.Channels[name].Kind(); !reachable[kind] {
			err = errors.Join(err, fmt.Errorf("no %s channel can be reached; channel %s: %w", kind, name, results[i]))
		}
	}
	return probeEvery, err
}
