package schedule

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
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
	slow []messages.Span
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
			w.follow(rep, p.Name, w.Scanner.CompareChanged(ctx, rep, p.Name, messages.Span{From: from, To: to}))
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

// follow adds some of a participant's replicas to those that each window compares again.
func (w *Scheduler) follow(rep *compare.Report, name string, differing map[compare.ReplicaOf]*compare.Difference) {
	if w.Survivors || len(differing) == 0 || !w.Scanner.IsReplicated(name) {
		return
	}
	if w.followed == nil {
		w.followed = map[string]map[compare.ReplicaOf]*compare.Difference{}
	}
	if w.followed[name] == nil {
		w.followed[name] = map[compare.ReplicaOf]*compare.Difference{}
	}
	for at, d := range differing {
		switch followed := w.followed[name]; {
		case followed[at] != nil:
		case len(followed) == compare.MaxFollowedUp:
			rep.TooManyDiffer(name)
		default:
			followed[at] = d
		}
	}
}

// followUp compares the followed replicas again, and reports those that lack postings.
func (w *Scheduler) followUp(ctx context.Context, rep *compare.Report) {
	for _, name := range slices.Sorted(maps.Keys(w.followed)) {
		followed := w.followed[name]
		maps.DeleteFunc(followed, func(at compare.ReplicaOf, _ *compare.Difference) bool {
			return w.Scanner.Participants(at.Region)[name] == ""
		})
		if len(followed) == 0 {
			delete(w.followed, name)
			continue
		}
		// The findings are listed first, because a repair may end a shortfall and its finding just after the reading.
		if known, err := findings.List(ctx, w.Arbiter); err != nil {
			rep.Skip("accounts of %s: %v", name, err)
		} else {
			w.Scanner.Fork(w.at.To).ReportLacking(ctx, rep, name, followed, known, w.at.VerifiedTo())
		}
		if len(followed) > 0 {
			rep.NotePartial("accounts of %s: the states of some replicas, because their postings differ from their home's; each scan compares them again", name)
		}
	}
	if len(rep.Skipped) == 0 {
		w.Scanner.NoteFinished(ctx, w.followed, w.Settle)
	}
}
