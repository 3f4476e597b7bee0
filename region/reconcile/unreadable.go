package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// unreadableRows reports a region's rows that cannot be decoded. Equal damage in all regions leaves their fingerprints equal.
func (r *Scanner) unreadableRows(ctx context.Context, rep *ScanReport, region string, rows []UnreadableRow) {
	if len(rows) == 0 {
		return
	}
	reported := map[string]bool{}
	for i := range rep.Findings {
		if f := &rep.Findings[i]; f.Participant == "" && slices.Contains(strings.Split(f.Region, " or "), region) {
			reported[f.Gid] = true
		}
	}
	for _, row := range rows {
		if reported[row.Gid] {
			continue
		}
		f := Finding{Class: RecordAltered, Region: region, Gid: row.Gid, Slot: slot.Of(row.Gid), Scan: findings.ScanNotes{At: row.At},
			Text: fmt.Sprintf("the journal of %s has a row that cannot be decoded, so its branches are not compared: %s", region, row.Cause)}
		findings.SetDifferences(&f, rowdiff.Of("journal row", "unreadable", "a record"))
		if err := r.proposeIntactCopy(ctx, rep, &f); err != nil {
			rep.skip("%v", err)
		}
		rep.Findings = append(rep.Findings, f)
	}
}

// proposeIntactCopy gives the finding of an unreadable row a repair, if another region's chain proves its copy.
func (r *Scanner) proposeIntactCopy(ctx context.Context, rep *ScanReport, f *Finding) error {
	for _, region := range r.Regions {
		if region == f.Region {
			continue
		}
		row, err := r.Row(ctx, rep, region, f.Gid)
		if err != nil {
			return fmt.Errorf("record of %q in %s: %w", f.Gid, region, err)
		}
		if row.Row != nil && row.Row.Finish.Seq > 0 && row.Sound {
			return restoredFrom(f, row, region)
		}
	}
	return nil
}

// unreadablePayload reports a committed branch whose amounts cannot be compared. One finding stands for all of a database,
// because a new version of a participant may reject every older payload.
func (rep *ScanReport) unreadablePayload(at messages.Place, a *asked, want *messages.Effects) {
	if want.Error == "" || !a.tx.Commit || len(a.b.Payload) == 0 {
		return
	}
	f := Finding{Class: NotCompared, Region: at.Region, Participant: at.Participant, Facts: "the participant cannot read some payloads",
		Text: fmt.Sprintf("%s in %s cannot read the payloads of some committed branches, such as %s of %s, so their amounts are not compared",
			at.Participant, at.Region, a.b.ID, a.tx.Gid)}
	findings.SetDifferences(&f, rowdiff.Of("payload", want.Error, "one that the participant reads"))
	rep.Findings = append(rep.Findings, f)
}

// This section keeps what a scan could not read or compare from counting as verified. What no later scan can compare becomes a finding.
// A failure that may pass is remembered until the same check succeeds.

// notePassedOver gives up a period whose records have expired. It must not be left out of the checkpoint if that fails.
func (w *Scheduler) passOver(ctx context.Context, rep *ScanReport, s Span) error {
	if rep.notePassedOver(s); w.Survivors || w.at.At == 0 { // The first has another watch's checkpoint behind it, and the second has verified nothing.
		return nil
	}
	f := Finding{Class: NotCompared, Region: "all", Of: s}
	findings.DescribePeriod(&f)
	saved, err := Save(ctx, w.Arbiter, []Finding{f}, time.Now())
	if err != nil {
		return fmt.Errorf("record a period that was never compared: %w", err)
	}
	rep.Findings = saved
	return nil
}

// OldestInFlight returns when the oldest transaction finished that was not compared, because it is still replicating. ok is false without one.
func (rep *ScanReport) OldestInFlight() (_ time.Time, ok bool) {
	return time.UnixMilli(rep.unjudged.From), rep.Open > 0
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

func (w *Scheduler) noteGaps(of check, rep *ScanReport) {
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

// Excluded describes the data that a scan has left out although nothing has failed. A repeat of the scan may leave it out too.
func (rep *ScanReport) Excluded() []string {
	all := slices.Concat(rep.Unread, rep.Partial)
	for _, region := range rep.LeftOut {
		all = append(all, "region "+region+": it was left out")
	}
	return all
}

// exclusions returns Checkpoint.Excluded after a window.
func (w *Scheduler) exclusions(window *ScanReport) []string {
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

// Gaps returns ScanReport.Skipped and ScanReport.Unread of the latest run of every check, so that one success hides no other check's failure.
// Call it only from Looked.
func (w *Scheduler) Gaps() (skipped, unread []string) {
	inOrder := func(a, b check) int {
		return cmp.Or(cmp.Compare(b.name, a.name), cmp.Compare(a.at.Key(), b.at.Key())) // The window comes first.
	}
	var all ScanReport
	for _, of := range slices.SortedFunc(maps.Keys(w.gaps), inOrder) {
		if isRemoved := of.at != (messages.Place{}) && w.whole[of.at] == nil; isRemoved {
			continue
		}
		skipped = append(skipped, w.gaps[of].skipped...)
		for _, text := range w.gaps[of].unread {
			all.notRead("%s", text)
		}
	}
	return skipped, all.Unread
}
