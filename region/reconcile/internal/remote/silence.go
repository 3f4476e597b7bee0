package remote

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// This file keeps a scan from waiting for a region or participant whose packets are dropped. Each request would take its
// whole time limit, and meanwhile nothing would be found anywhere else. A request that fails here is repeated in a later scan.

const (
	silentAfter = 5 * time.Second
	// probeAfter is how long a request waits before its target is probed, and between two probes.
	probeAfter = 2 * time.Second
)

var errSilent = fmt.Errorf("it did not answer within %v", silentAfter)

// silence knows which regions and hosts have not answered a probe. They stay silent until the next window has its own.
type silence struct {
	probes map[string]func(context.Context) error
	silent sync.Map
	// fromTheStart has those that were silent before the window.
	fromTheStart map[string]bool
}

// probe reports whether a target is silent. The scan reports any other failure itself.
func (s *silence) probe(ctx context.Context, target string) bool {
	ctx, cancel := context.WithTimeoutCause(ctx, silentAfter, errSilent)
	defer cancel()
	silent := s.probes[target](ctx) != nil && errors.Is(context.Cause(ctx), errSilent)
	if silent {
		s.silent.Store(target, true)
	}
	return silent
}

type patientKey struct{}

// Patiently is for a long check that no window waits for. One slow probe must not undo its work.
func Patiently(ctx context.Context) context.Context {
	return context.WithValue(ctx, patientKey{}, true)
}

// guard runs a request, and ends it once its target is silent. s may be nil.
func (s *silence) guard(ctx context.Context, target string, request func(context.Context) error) error {
	if s == nil || s.probes[target] == nil {
		return request(ctx)
	}
	if ctx.Value(patientKey{}) != nil && !s.fromTheStart[target] {
		return request(ctx)
	}
	if _, silent := s.silent.Load(target); silent {
		return errSilent
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watcher := time.AfterFunc(probeAfter, func() {
		for !s.probe(ctx, target) {
			if Sleep(ctx, probeAfter) != nil {
				return
			}
		}
		cancel(errSilent)
	})
	defer watcher.Stop()
	err := request(ctx)
	if err != nil && errors.Is(context.Cause(ctx), errSilent) {
		return errSilent
	}
	return err
}

// MeasureDistances also makes requests to silent regions and hosts fail early; see silence. Call it on a new Client.
func (c *Client) MeasureDistances(ctx context.Context) {
	plain := *c
	s := &silence{probes: map[string]func(context.Context) error{}, fromTheStart: map[string]bool{}}
	for _, region := range c.Regions {
		s.probes[region] = func(ctx context.Context) error {
			_, err := plain.Ask.Get(ctx, region, "/v1/drift/row?gid=probe")
			return err
		}
		for _, endpoint := range c.Inspectable(region) {
			if address, err := url.Parse(endpoint); err == nil {
				s.probes[address.Host] = func(ctx context.Context) error {
					_, _, err := plain.Call(ctx, nil, http.MethodGet, endpoint+protocol.Probe, nil, nil)
					return err
				}
			}
		}
	}
	distances := map[string]time.Duration{}
	var mu sync.Mutex
	var all sync.WaitGroup
	for target := range s.probes {
		all.Go(func() {
			began := time.Now()
			silent := s.probe(ctx, target)
			mu.Lock()
			defer mu.Unlock()
			distances[target] = time.Since(began)
			s.fromTheStart[target] = silent
		})
	}
	all.Wait()
	c.silence, c.distances = s, distances
}

// discount counts the network's part of a request as waiting.
func (c *Client) discount(meter Meter, target string, began time.Time) {
	if meter != nil {
		meter.Charge(0, min(c.distances[target], time.Since(began)))
	}
}

func Sleep(ctx context.Context, d time.Duration) error {
	if !delay.Wait(ctx, d) {
		return ctx.Err()
	}
	return nil
}
