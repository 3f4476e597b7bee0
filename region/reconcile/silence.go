package reconcile

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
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

// patiently is for a long check that no window waits for. One slow probe must not undo its work.
func patiently(ctx context.Context) context.Context {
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
			if sleep(ctx, probeAfter) != nil {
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

type withoutSilentRegions struct {
	next    Asker
	silence *silence
}

// Get implements Asker.
func (a withoutSilentRegions) Get(ctx context.Context, region, path string) (answer []byte, err error) {
	err = a.silence.guard(ctx, region, func(ctx context.Context) (err error) {
		answer, err = a.next.Get(ctx, region, path)
		return err
	})
	return answer, err
}

// Post implements Asker.
func (a withoutSilentRegions) Post(ctx context.Context, region, path string, body []byte) (answer []byte, err error) {
	err = a.silence.guard(ctx, region, func(ctx context.Context) (err error) {
		answer, err = a.next.Post(ctx, region, path, body)
		return err
	})
	return answer, err
}
