package watcher

import (
	"context"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file has a round's requests to the arbiter.

// repeatAfter is short, because etcd silently drops a write that arrives while its leader is dead. A region often fails together with that leader.
const repeatAfter = 500 * time.Millisecond

// exchange is what a round has read.
type exchange struct {
	reports []survival.Report
	orders  arbiter.Orders
	move    control.RunningMove
}

// exchange writes the coordinator's own report, and deletes those of the members that are gone. It is safe to repeat.
func (w *Watcher) exchange(ctx context.Context, own *survival.Report, gone []string) (got exchange, _ error) {
	var reads errgroup.Group
	reads.Go(func() (err error) { got.reports, err = w.Arbiter.Reports(ctx, own, gone...); return err })
	reads.Go(func() (err error) { got.orders, err = w.Arbiter.Orders(ctx); return err })
	reads.Go(func() (err error) { got.move, err = w.Task().Moving(ctx); return err })
	err := reads.Wait()
	return got, err
}

// firstAnswer starts another attempt after each interval without an answer, and returns the first success or the last failure.
// The other attempts end with ctx, which must have a deadline.
func firstAnswer[T any](ctx context.Context, interval time.Duration, attempt func(context.Context) (T, error)) (T, error) {
	type result struct {
		value T
		err   error
	}
	results, returned := make(chan result), make(chan struct{})
	defer close(returned)
	start := func() {
		value, err := attempt(ctx)
		select {
		case results <- result{value, err}:
		case <-returned:
		}
	}
	repeat := time.NewTicker(interval)
	defer repeat.Stop()
	go start()
	for running := 1; ; {
		select {
		case r := <-results:
			running--
			if r.err == nil || running == 0 {
				return r.value, r.err
			}
		case <-repeat.C:
			if ctx.Err() == nil {
				running++
				go start()
			}
		}
	}
}
