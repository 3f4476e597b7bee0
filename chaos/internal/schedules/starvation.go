package schedules

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
)

// This file notices when the suite itself gets too little CPU to judge the product.

const (
	wakeEvery = 100 * time.Millisecond
	// The suite is starved if it oversleeps once by longestOversleep, or in total by oversleptShare of the time.
	longestOversleep = 2 * time.Second
	oversleptShare   = 0.2
)

// wakeUps sums up how late a sleeping goroutine has woken.
type wakeUps struct {
	elapsed, overslept, longest time.Duration
}

func (w *wakeUps) add(slept time.Duration) {
	w.elapsed += slept
	w.overslept += slept - wakeEvery
	w.longest = max(w.longest, slept-wakeEvery)
}

// starvation describes it, or returns "".
func (w *wakeUps) starvation() string {
	if w.longest < longestOversleep && w.overslept.Seconds() <= oversleptShare*w.elapsed.Seconds() {
		return ""
	}
	return fmt.Sprintf("the suite was starved of CPU: it ran %.1f s late in %.0f s, and once by %.1f s", w.overslept.Seconds(), w.elapsed.Seconds(), w.longest.Seconds())
}

// watchStarvation measures until stop, which returns the starvation.
func watchStarvation(ctx context.Context) (stop func() string) {
	var w wakeUps
	end := startAll(ctx, []func(context.Context){func(ctx context.Context) {
		for before := time.Now(); bench.Sleep(ctx, wakeEvery) == nil; before = time.Now() {
			w.add(time.Since(before))
		}
	}})
	return func() string {
		end()
		return w.starvation()
	}
}
