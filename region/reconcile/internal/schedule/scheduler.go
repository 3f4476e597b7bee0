// Package schedule decides when each comparison runs, limits its CPU use and stores the checkpoint.
package schedule

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
)

// Scheduler runs the scans of a reconcile.Watch, which documents its fields. It compares a window again if something
// arrived late or was in flight, and compares everything a second time, because verified data can be damaged later.
type Scheduler struct {
	Scanner *compare.Scanner
	Arbiter *arbiter.Arbiter
	Renew   func(ctx context.Context) (*compare.Scanner, error)
	Looked  func(rep *compare.Report, from, to int64, rest time.Duration)
	Memory  *Memory

	Share                      float64
	From                       int64
	Window, Settle, Interval   time.Duration
	KeepUp, Survivors, Awaited bool
	Name, Interrupted          string

	at    Checkpoint
	heads heads
	// kept is from when on (unix ms) all regions have finished transactions whole; 0: always.
	kept int64
	// awaiting is the time from which all regions keep the transactions that have not been verified.
	awaiting int64
	// stride is how much time the second pass looks at next.
	stride time.Duration
	whole  whole
	// secondAt is when the second pass has rested enough, under KeepUp.
	secondAt time.Time
	recent   recentState
	gaps     map[check]gaps
	// followed has, by participant, the replicas that each window compares again.
	followed map[string]map[compare.ReplicaOf]*compare.Difference
}

const (
	// idle is how long it rests at least where it could not go on.
	idle = time.Second
	// patience is how long a window waits for what is on its way before the next one is looked at.
	patience = time.Minute
)

// Run looks until ctx ends, or at so many new windows if that is positive. A window in which something did not answer, or whose
// findings could not be written down, is looked at again, and the next ones wait for it. For what is on its way they wait a minute; it is
// looked at again later, however long it takes.
func (w *Scheduler) Run(ctx context.Context, looks int) error {
	if w.Share <= 0 || w.Share > 1 || w.Window <= 0 {
		return fmt.Errorf("a share of %v of one core and windows of %v: above 0, at most 1, and longer than nothing", w.Share, w.Window)
	}
	if err := w.load(ctx); err != nil {
		return err
	}
	w.stride, w.whole = w.Window, whole{}
	for n := 0; looks == 0 || n < looks; {
		if w.at.isInFuture(time.Now()) { // The clock was set back.
			w.at = w.at.restarted(w.From, time.Now())
		}
		rest, looked := w.next(ctx)
		if looked {
			n++
		}
		if err := w.pause(ctx, rest); err != nil {
			return err
		}
		w.books(ctx, looks > 0 && n >= looks)
		if err := w.pause(ctx, w.recheck(ctx)+w.sweep(ctx)); err != nil {
			return err
		}
		if rest = w.behind(ctx); rest > 0 {
			if err := w.pause(ctx, rest); err != nil {
				return err
			}
		}
	}
	return nil
}

// pause rests from windows; whole books have their own schedule meanwhile.
func (w *Scheduler) pause(ctx context.Context, rest time.Duration) error {
	for until := time.Now().Add(rest); ; w.books(ctx, false) {
		left := time.Until(until)
		if err := remote.Sleep(ctx, min(left, time.Second)); err != nil || left <= time.Second {
			return err
		}
	}
}

// end is up to when (unix ms) a new window may reach now.
func (w *Scheduler) end() int64 { return time.Now().Add(-w.Settle).UnixMilli() }

// next looks at the next window, if there is one, and says how long to rest.
func (w *Scheduler) next(ctx context.Context) (rest time.Duration, looked bool) {
	if w.end() <= w.at.To+w.Interval.Milliseconds() {
		return w.idle(), false
	}
	begun := time.Now()
	unready := w.renew(ctx)
	var unheard error
	if unready == nil {
		var more bool
		if more, unheard = w.late(ctx); more && unheard == nil {
			return w.restAfter(&compare.Report{}, begun), false
		}
	}
	var passed compare.Report
	if first := w.firstUnverified(); w.at.To < first {
		if err := w.passOver(ctx, &passed, messages.Span{From: w.at.To, To: first}); err != nil {
			w.tell(ctx, windowCheck, &compare.Report{Skipped: []string{err.Error()}}, w.at.To, first, idle)
			return idle, true
		}
		w.at.To = first
	}
	from := w.at.To
	rep, to := &compare.Report{}, min(from+w.Window.Milliseconds(), w.end())
	if unready == nil {
		rep = w.detectWindow(ctx, from, to) // also where one region does not answer: the others may have something
	}
	if err := errors.Join(unready, unheard); err != nil {
		w.failed(ctx, rep, err)
	}
	rep.PassedOver, rep.Findings = passed.PassedOver, append(rep.Findings, passed.Findings...)
	done := len(rep.Skipped) == 0 && (rep.Open == 0 || w.at.stands() || time.Now().UnixMilli()-to > patience.Milliseconds())
	// A region that does not answer must not hide later drift elsewhere. The window is compared again, and holds VerifiedTo back.
	passOn := w.Interval > 0 && unready == nil && !errors.Is(unheard, arbiter.ErrChanged)
	if done || passOn {
		// The findings are written before: one that is killed in between looks once more, and finds the same.
		next := w.at
		next.To, next.Looks = to, w.at.Looks+1
		if len(rep.Skipped) > 0 {
			next.due(Due{Span: messages.Span{From: from, To: to}, Next: time.Now().Add(w.retryAfter()).UnixMilli(), Open: true})
		} else {
			next.later(rep.Unjudged())
			next.At = time.Now().UnixMilli()
		}
		next.Sweeps = w.sweeps()
		next.Baseline = w.baseline()
		next.Excluded = w.exclusions(rep)
		done = w.save(ctx, rep, next)
	}
	rest = w.restAfter(rep, begun)
	if len(rep.Skipped) == 0 {
		w.hastenFailedBooks()
	}
	if !done {
		rest = max(rest, idle)
	}
	w.tell(ctx, windowCheck, rep, from, to, rest)
	return rest, true
}

func (w *Scheduler) renew(ctx context.Context) error {
	if w.Renew == nil {
		return nil
	}
	rec, err := w.Renew(ctx)
	if err != nil {
		return fmt.Errorf("regions, participants and owners: %w", err)
	}
	if w.Scanner = rec; w.Interval > 0 {
		rec.MeasureDistances(ctx)
	}
	return nil
}

// first is from when on (unix ms) there is something to compare.
func (w *Scheduler) first() int64 {
	if w.kept == 0 {
		return 0
	}
	return min(w.kept+messages.WholeMargin.Milliseconds(), w.end())
}

func (w *Scheduler) tell(ctx context.Context, of check, rep *compare.Report, from, to int64, rest time.Duration) {
	w.noteGaps(of, rep)
	if w.Looked != nil && ctx.Err() == nil {
		w.Looked(rep, from, to, rest)
	}
}

// detect looks at a window and writes down what it found, and what has ended by itself. What fails is said in the report, and the window
// is looked at again: a watch that ended at the arbiter's first hiccup would be no watch.
func (w *Scheduler) detect(ctx context.Context, from, to int64, how compare.Pass, further ...func(*compare.Report)) *compare.Report {
	began := time.Now()
	w.Scanner.Compared = w.recent.compared
	w.Scanner.Concurrent = w.KeepUp && how != compare.SecondPass // That one is charged by the time that it takes.
	rep, err := w.Scanner.Scan(ctx, from, to, how, w.windowPacer())
	if err != nil {
		rep.Skip("%v", err)
	}
	for _, step := range further {
		step(rep)
		rep.Distinct()
	}
	if w.Memory != nil && how != compare.SecondPass {
		w.Memory.noteSlow(rep.Slow())
	}
	w.keep(ctx, w.Scanner, rep, began)
	return rep
}

// keep writes down what was found, and what has ended by itself. It reports whether the findings were stored.
func (w *Scheduler) keep(ctx context.Context, rec *compare.Scanner, rep *compare.Report, began time.Time) bool {
	if w.Survivors {
		rep.Findings = w.withoutFailoverEffects(rep.Findings)
	}
	found, err := rep.Findings, error(nil)
	if w.Interval > 0 {
		found, err = findings.WithoutRepaired(ctx, w.Arbiter, found, began)
	}
	if err == nil {
		found, err = findings.SaveOnce(ctx, w.Arbiter, found, time.Now()) // A retry could reopen a finding that was just repaired.
	}
	if err != nil {
		rep.Skip("what was found is not written down yet: %v", err)
		return false
	}
	rep.Findings = found
	if rep.Behind || w.Survivors {
		return true
	}
	if _, err := rec.Ended(ctx, w.Arbiter, time.Now()); err != nil {
		rep.Skip("what may have ended by itself: %v", err)
	}
	return true
}

// save goes on to a checkpoint. False: it was not written, as the report says.
func (w *Scheduler) save(ctx context.Context, rep *compare.Report, next Checkpoint) bool {
	err := w.put(ctx, next)
	if err != nil {
		w.failed(ctx, rep, err)
	}
	return err == nil
}

// failed says what failed. Where somebody else has changed the checkpoint, it goes on from there.
func (w *Scheduler) failed(ctx context.Context, rep *compare.Report, err error) {
	rep.Skip("%v", err)
	if !errors.Is(err, arbiter.ErrChanged) {
		return
	}
	if err := w.load(ctx); err != nil { // the next look cannot be written either, and tries it again
		rep.Skip("%v", err)
	}
}

// rest returns how long to rest after work that began at a time. While whole books are checked, and for a while after it,
// half of the share is theirs.
func (w *Scheduler) rest(begun time.Time) time.Duration {
	busy, share := max(time.Since(begun), 0), w.Share
	if w.whole.shares() {
		share /= 2
	}
	return time.Duration(float64(busy) * (1 - share) / share)
}

// This section limits a watch to what can be judged while a failed-over region has not recovered.
//
// That region may be the only one that knows a transaction, so a hold, a posting or a decision without a record proves nothing yet.
// The watch reports only differences from records that the survivors have. It closes no finding, and reads no old data but balances.

// withoutFailoverEffects returns the findings that a watch of the survivors reports.
func (w *Scheduler) withoutFailoverEffects(found []findings.Finding) []findings.Finding {
	return slices.DeleteFunc(found, func(f findings.Finding) bool {
		switch {
		case f.Participant == "": // The survivors may have received different parts of the failed region's last events.
			return f.Scan.At < w.From || !slices.Contains([]findings.Class{findings.RecordAltered, findings.StatusFlipped, findings.Overwritten, findings.EventMissing}, f.Class)
		case f.Gid == "":
			return f.Class != findings.AmountAltered || f.Account == ""
		}
		return f.Scan.At == 0 || findings.OfHold(&f) // Only a branch of a finished transaction has a time.
	})
}
