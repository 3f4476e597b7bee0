package workload

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
)

// easedLanes is one client in each region.
const easedLanes = 2

// Ease pauses all but two clients until resume is called. The full load takes all the CPU time that a small machine has.
func (l *Load) Ease() (resume func()) {
	l.isEased.Store(true)
	return func() { l.isEased.Store(false) }
}

// awaitTurn returns false if the load has ended.
func (s *lane) awaitTurn(ctx context.Context) bool {
	for s.n >= easedLanes && s.isEased.Load() {
		if !delay.Wait(ctx, 50*time.Millisecond) {
			return false
		}
	}
	return ctx.Err() == nil
}
