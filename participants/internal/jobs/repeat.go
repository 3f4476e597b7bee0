// Package jobs repeats a service's background work, and reports whether it succeeds.
package jobs

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
)

// longStep is how long a step must have run before its progress counts as a success. A job that gets a little way and then
// fails, every time, therefore stays reported.
const longStep = 10 * time.Second

type progressKey struct{}

// Repeat runs a step, which returns the pause before the next, until ctx ends. report gets the result of each step.
// It also gets nil when a long step calls Progress, so that an earlier failure is not reported for as long as a backlog lasts.
func Repeat(ctx context.Context, step func(context.Context) (time.Duration, error), report func(error)) {
	for {
		began := time.Now()
		pause, err := step(context.WithValue(ctx, progressKey{}, func() {
			if time.Since(began) >= longStep {
				report(nil)
			}
		}))
		report(err)
		if !delay.Wait(ctx, pause) {
			return
		}
	}
}

// Progress says that a step of Repeat has completed a part of its work. Call it in the step's own goroutine. Elsewhere it does nothing.
func Progress(ctx context.Context) {
	if note, ok := ctx.Value(progressKey{}).(func()); ok {
		note()
	}
}
