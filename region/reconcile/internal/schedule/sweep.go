package schedule

import (
	"context"
	"errors"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// This file finds idle balances that were altered by SQL. Each database compares its own rows with its own records, page by page,
// and returns only the accounts that differ. Those are then compared across the regions, like any other account.

const (
	// sweepPeriod is the least time between the starts of two sweeps.
	sweepPeriod = time.Minute
	// sweepRate is how many accounts a database checks in a second. A million then take 11 minutes.
	sweepRate = 1500
	// sweepBacklog bounds the time that one step makes up for.
	sweepBacklog = 20 * time.Second
)

// Sweep is the stored progress over one database's balances. Times are in Unix milliseconds.
type Sweep struct {
	// Cursor is the next page of the sweep that started at Began, or "" if that has ended.
	Cursor string `json:"cursor,omitempty"`
	Began  int64  `json:"began"`
	// Covered is the start of the last complete sweep, or 0. TookMillis is its duration.
	Covered    int64 `json:"covered,omitempty"`
	TookMillis int64 `json:"took_ms,omitempty"`
}

// Expected returns how long an altered balance can go unnoticed.
func (s Sweep) Expected(now time.Time) time.Duration {
	running := now.Sub(time.UnixMilli(s.Began))
	if awaitsItsTurn := s.Cursor == "" && running < 2*sweepPeriod; awaitsItsTurn {
		running = 0
	}
	return max(sweepPeriod, running, time.Duration(s.TookMillis)*time.Millisecond)
}

type sweepState struct {
	Sweep
	// nextPage is when the next page is due.
	nextPage time.Time
	// skipped says what the last step could not compare.
	skipped []string
}

// sweeps returns the progress for a checkpoint.
func (w *Scheduler) sweeps() map[string]Sweep {
	if w.recent.sweeps == nil {
		return w.at.Sweeps
	}
	all := map[string]Sweep{}
	for _, at := range w.Scanner.Places() {
		if s := w.recent.sweeps[at]; s != nil && s.Began != 0 {
			all[at.Key()] = s.Sweep
		}
	}
	return all
}

// sweep checks the pages that are due, and returns how long to rest.
func (w *Scheduler) sweep(ctx context.Context) time.Duration {
	if w.Interval == 0 {
		return 0
	}
	if w.recent.sweeps == nil {
		w.recent.sweeps = map[messages.Place]*sweepState{}
	}
	var rest time.Duration
	all, stepped := &compare.Report{Behind: true, Whole: true}, false
	began := time.Now()
	for _, at := range w.Scanner.Places() {
		s := w.recent.sweeps[at]
		if s == nil {
			s = &sweepState{Sweep: w.at.Sweeps[at.Key()]}
			w.recent.sweeps[at] = s
		}
		if begun := time.Now(); !begun.Before(s.nextPage) {
			rep := compare.NewReport(w.at.To, w.windowPacer())
			rep.Behind, rep.Whole = true, true
			next := w.sweepPages(ctx, rep, at, *s)
			if rep.Distinct(); len(rep.Findings) == 0 || w.keep(ctx, w.Scanner, rep, begun) {
				*s = next
			}
			s.skipped = rep.Skipped
			all.Findings = append(all.Findings, rep.Findings...)
			stepped = true
			rest += w.restAfter(rep, begun)
		}
		all.Skipped = append(all.Skipped, s.skipped...)
	}
	// One report covers all databases, so that one that works does not hide one that fails.
	fails := len(all.Skipped) > 0
	if stepped && (len(all.Findings) > 0 || fails || w.recent.sweepFailed) {
		w.tell(ctx, balanceCheck, all, began.UnixMilli(), time.Now().UnixMilli(), 0)
		w.recent.sweepFailed = fails
	}
	return rest
}

// sweepPages returns the state after the pages that are due. A page that fails is reported and repeated.
func (w *Scheduler) sweepPages(ctx context.Context, rep *compare.Report, at messages.Place, s sweepState) sweepState {
	r, now := w.Scanner.Fork(w.at.To), time.Now()
	period := min(sweepPeriod, w.booksInterval())
	if s.Cursor == "" || now.Sub(s.nextPage) > sweepBacklog {
		s.nextPage = now
	}
	for !s.nextPage.After(now) {
		page, err := r.Screen(ctx, rep, at, s.Cursor)
		switch {
		case errors.Is(err, compare.ErrBadRequest) && s.Cursor != "": // The cursor may be another release's.
			return sweepState{Sweep: Sweep{Began: s.Began, Covered: s.Covered, TookMillis: s.TookMillis}, nextPage: now.Add(period)}
		case errors.Is(err, compare.ErrNoPages), err == nil && page.Screened == nil:
			return sweepState{nextPage: now.Add(passRest)}
		case err != nil:
			rep.Skip("balances of %s in %s: %v", at.Participant, at.Region, err)
			s.nextPage = now.Add(w.retryAfter())
			return s
		}
		if s.Cursor == "" {
			s.Began = now.UnixMilli()
		}
		s.Cursor = page.Next
		s.nextPage = s.nextPage.Add(time.Duration(*page.Screened) * time.Second / sweepRate)
		if s.Cursor == "" {
			s.Covered = s.Began
			s.TookMillis = time.Now().UnixMilli() - s.Began
			s.nextPage = time.UnixMilli(s.Began).Add(period)
			break
		}
		rep.Pace(ctx)
	}
	return s
}
