package schedule

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// This file keeps what a scan could not read or compare from counting as verified. What no later scan can compare becomes a finding.
// A failure that may pass is remembered until the same check succeeds.

// notePassedOver gives up a period whose records have expired. It must not be left out of the checkpoint if that fails.
func (w *Scheduler) passOver(ctx context.Context, rep *compare.Report, s messages.Span) error {
	if notePassedOver(rep, s); w.Survivors || w.at.At == 0 { // The first has another watch's checkpoint behind it, and the second has verified nothing.
		return nil
	}
	f := findings.Finding{Class: findings.NotCompared, Region: "all", Of: s}
	findings.DescribePeriod(&f)
	saved, err := findings.Save(ctx, w.Arbiter, []findings.Finding{f}, time.Now())
	if err != nil {
		return fmt.Errorf("record a period that was never compared: %w", err)
	}
	rep.Findings = saved
	return nil
}

// check names one of a watch's recurring checks. Only that of whole books has a place.
type check struct {
	name string
	at   messages.Place
}

var (
	windowCheck  = check{name: "window"}
	repeatCheck  = check{name: "repeated window"}
	secondCheck  = check{name: "second pass"}
	recentCheck  = check{name: "recent rows"}
	balanceCheck = check{name: "balances"}
)

func booksCheck(at messages.Place) check { return check{"books", at} }

// gaps is what the latest run of a check has left out.
type gaps struct{ skipped, unread, excluded []string }

func (w *Scheduler) noteGaps(of check, rep *compare.Report) {
	if w.gaps == nil {
		w.gaps = map[check]gaps{}
	}
	now := gaps{skipped: rep.Skipped}
	switch {
	case rep.Behind: // These run rarely, and would keep a participant listed after it was made readable. The windows report it too.
	case len(rep.Skipped) > 0 && len(rep.Unread) == 0: // It may not have got that far.
		now.unread = w.gaps[of].unread
	default:
		now.unread = rep.Unread
	}
	if !rep.Behind {
		now.excluded = rep.Excluded()
		if len(rep.Skipped) > 0 {
			now.excluded = distinctNotes(append(now.excluded, w.gaps[of].excluded...))
		}
	}
	w.gaps[of] = now
}

// exclusions returns Checkpoint.Excluded after a window.
func (w *Scheduler) exclusions(window *compare.Report) []string {
	w.noteGaps(windowCheck, window)
	all := slices.Clone(w.gaps[windowCheck].excluded)
	for _, at := range w.Scanner.Places() {
		latest, checked := w.gaps[booksCheck(at)]
		if !checked && !w.Survivors { // An earlier watch may have checked it.
			latest.excluded = w.at.Excluded
		}
		all = append(all, latest.excluded...)
	}
	return distinctNotes(all)
}

// distinctNotes keeps the order of some notes, and as many as a checkpoint has room for.
func distinctNotes(notes []string) (out []string) {
	const most = 50
	for _, note := range notes {
		if len(out) == most {
			return append(out, "further data, which lockstep drift run lists")
		}
		if !slices.Contains(out, note) {
			out = append(out, note)
		}
	}
	return out
}

// Gaps returns Report.Skipped and Report.Unread of the latest run of every check, so that one success hides no other check's failure.
// Call it only from Looked.
func (w *Scheduler) Gaps() (skipped, unread []string) {
	inOrder := func(a, b check) int {
		return cmp.Or(cmp.Compare(b.name, a.name), cmp.Compare(a.at.Key(), b.at.Key())) // The window comes first.
	}
	var all compare.Report
	for _, of := range slices.SortedFunc(maps.Keys(w.gaps), inOrder) {
		if isRemoved := of.at != (messages.Place{}) && w.whole[of.at] == nil; isRemoved {
			continue
		}
		skipped = append(skipped, w.gaps[of].skipped...)
		for _, text := range w.gaps[of].unread {
			all.NotRead("%s", text)
		}
	}
	return skipped, all.Unread
}
