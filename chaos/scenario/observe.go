package scenario

import (
	"context"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/fault"
	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/truth"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// This file is what is looked at while the load runs.

// followHost has the yardstick take samples until it is stopped.
func (r *running) followHost(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := r.host.follow(ctx, r.log.Now); err != nil {
			r.o.Say("%s: rates are compared as if the host's speed did not change: %v", r.s.ID, err)
		}
	})
	return func() { cancel(); wg.Wait() }
}

// watchStatus checks that status does not stay green while clients fail. Another system has no such status.
func (r *running) watchStatus(ctx context.Context) (stop func()) {
	if r.o.System != nil {
		return func() {}
	}
	var counts truth.Counts
	var seen int
	watcher := truth.Watch(ctx, r.d, func() truth.Counts {
		for _, op := range r.log.OpsFrom(seen) {
			seen++
			if op.Kind == history.Abandon || op.Kind == history.Late { // These clients misbehave on purpose.
				continue
			}
			if counts.Sent++; op.Outcome == history.Unknown {
				counts.Failed++
			}
		}
		return counts
	})
	return func() {
		summary, violation := watcher.Stop()
		r.o.Say("%s: %s", r.s.ID, summary)
		if violation != nil {
			r.broken = append(r.broken, &fault.Broken{Promise: truth.Promise, Err: violation})
		}
	}
}

// snapshots looks at the books and the journals until it is stopped.
func (r *running) snapshots(ctx context.Context) (stop func()) {
	if r.o.System != nil {
		return r.otherSnapshots(ctx)
	}
	ctx, closeConnections := check.KeepConnections(ctx)
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for _, region := range r.d.Regions {
		wg.Go(func() {
			for delay.Wait(ctx, snapshotEvery) {
				s, err := r.readSnapshot(ctx, region)
				if err != nil {
					continue // the arming condition counts those that came
				}
				r.mu.Lock()
				r.snaps = append(r.snaps, s)
				r.mu.Unlock()
			}
		})
		wg.Go(func() {
			for rest := glimpseEvery; !r.d.Foreign && delay.Wait(ctx, rest); {
				began := time.Now()
				g, err := r.readGlimpse(ctx, region)
				rest = max(glimpseEvery, glimpseShare*time.Since(began))
				if err != nil {
					continue // a database that a fault keeps away has the same branches afterwards
				}
				r.mu.Lock()
				r.seen = append(r.seen, g)
				r.mu.Unlock()
			}
		})
		wg.Go(func() {
			seen := map[[2]int64]check.Reach{}
			for rest := reachEvery; delay.Wait(ctx, rest); {
				began := time.Now()
				now, err := r.readReaches(ctx, region)
				rest = reachEvery
				if r.recovering.Load() { // This read grows with the journal. It must not take the CPU time of the load that is being measured.
					rest = max(reachEvery, glimpseShare*time.Since(began))
				}
				if err != nil {
					continue
				}
				r.mu.Lock()
				r.reach = append(r.reach, check.Moved(seen, now)...)
				r.mu.Unlock()
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
		if err := closeConnections(); err != nil {
			r.o.Say("%s: close the observers' connections: %v", r.s.ID, err)
		}
	}
}
