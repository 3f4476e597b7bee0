package watcher

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file has the drain that precedes a stop with --drain-on-stop.

// peersNotice is how long coordinators that are stopped together need to see each other's reports.
const peersNotice = 2 * reportEvery

var errNoHeir = errors.New("no other region can take its slots")

// departure is safe for concurrent use.
type departure struct {
	hasBegun atomic.Bool
	// verdict is a survival.Stop, from the last round whose report had Leaving.
	verdict atomic.Int32
}

// IsLeaving reports whether Leave has begun.
func (w *Watcher) IsLeaving() bool { return w.departure.hasBegun.Load() }

// Leave asks the other regions to take this one's slots, and returns when the coordinator may stop.
// It fails if the region still has slots, and no other coordinator serves them.
func (w *Watcher) Leave(ctx context.Context) error {
	w.departure.hasBegun.Store(true)
	w.startRound()
	for began := time.Now(); delay.Wait(ctx, survival.PingEvery); {
		switch survival.Stop(w.departure.verdict.Load()) {
		case survival.StopDrained:
			return nil
		case survival.StopUndrained:
			return errNoHeir
		case survival.StopUnlessHeirReports:
			if time.Since(began) > survival.SilentFor {
				return errNoHeir
			}
		case survival.StopBesidePeer:
			if time.Since(began) > peersNotice {
				return nil
			}
		case survival.AwaitDrain:
		}
	}
	return fmt.Errorf("the drain has not finished, so another region takes the remaining slots by a failover: %w", ctx.Err())
}
