package reconcile

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// This file has the windows of a watch with an Interval. Each compares the transactions that finished in it, and the replicated
// accounts that changed in it. recheck.go then looks for later damage to them, and sweep.go for damage to idle balances.

// slowEvery is how often the topics and the undriven transactions are compared. Their cost hardly depends on the window's length.
const slowEvery = time.Minute

// Memory is what a watch passes on to the next one in its process. The zero value is ready. One watch at a time may use it.
type Memory struct {
	places    map[messages.Place]*postingSums
	checkedAt time.Time
	// slow is Baseline.Slow.
	slow []Span
	// heads belong to the checkpoint with this revision.
	heads    map[string]*journal.Heads
	revision int64
}

// recentState is what those windows remember.
type recentState struct {
	compared map[string]*compare.RecentGids
	// topicsTo is the Unix time in milliseconds up to which the topics were compared.
	topicsTo int64
	// sweeps has the progress that the next checkpoint will have.
	sweeps map[messages.Place]*sweepState
	// sweepFailed means that the last report of the sweeps had a failure.
	sweepFailed bool
	// againStride is the span of transactions that can be compared again in againLook, at the last speed.
	againStride time.Duration
}

// againLook limits how long a repeated comparison delays the next window and the next recheck.
const againLook = 3 * time.Second

// againWindow returns the span of transactions that one repeated comparison covers.
func (w *Scheduler) againWindow() time.Duration {
	if !w.KeepUp {
		return w.Window
	}
	return min(max(w.recent.againStride, w.Interval/2, time.Second), w.Window)
}

// detectWindow is the first comparison of a window.
func (w *Scheduler) detectWindow(ctx context.Context, from, to int64) *compare.Report {
	if w.Interval == 0 {
		return w.detect(ctx, from, to, compare.FirstPass, func(rep *compare.Report) { w.followUp(ctx, rep) })
	}
	if w.recent.compared == nil {
		w.recent.compared = map[string]*compare.RecentGids{}
		w.recent.topicsTo = max(from-slowEvery.Milliseconds(), w.first()) // An earlier watch may have left that much.
	}
	for _, region := range w.Scanner.Regions {
		if w.recent.compared[region] == nil {
			w.recent.compared[region] = &compare.RecentGids{}
		}
	}
	w.sumNewPostings(ctx)
	return w.detect(ctx, from, to, compare.QuickPass, func(rep *compare.Report) {
		for _, p := range w.Scanner.Table.Databases() {
			w.follow(rep, p.Name, w.Scanner.CompareChanged(ctx, rep, p.Name, Span{From: from, To: to}))
		}
		w.followUp(ctx, rep)
		if w.Survivors || to-w.recent.topicsTo < min(slowEvery, w.booksInterval()).Milliseconds() {
			return
		}
		w.Scanner.CompareOutboxes(ctx, rep, w.recent.topicsTo, to)
		w.Scanner.FindUndriven(ctx, rep)
		w.recent.topicsTo = to // If something was skipped, this window is compared again with its topics.
	})
}
