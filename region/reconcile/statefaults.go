package reconcile

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file reports the wrong rows of a participant's bookkeeping, which belong to no account.

// faults reports what the participant has found by itself.
func (s *stateScan) faults(_ context.Context, region string) error {
	a := s.audits[region]
	for _, fault := range a.Faults {
		s.reportFault(region, fault)
	}
	for _, row := range a.DamagedReleases { // An older release lists only these.
		name := releaseRow(int(row.Slot), row.Epoch)
		if !slices.ContainsFunc(a.Faults, func(f rowdiff.Fault) bool { return f.Row == name }) {
			s.reportFault(region, rowdiff.Fault{Row: name, Slot: int(row.Slot), Problem: "the row in lockstep_released was altered; restore it from a backup"})
		}
	}
	return nil
}

func releaseRow(n int, epoch int64) string { return fmt.Sprintf("release %d/%d", n, epoch) }

func (s *stateScan) reportFault(region string, fault rowdiff.Fault) {
	f := s.report(region, "", "%s in %s: %s", fault.Row, region, fault.Problem)
	f.Gid, f.Slot = fault.Row, min(max(fault.Slot, 0), slot.Count-1)
	if findings.SetDifferences(f, fault.Differences...); fault.Repair != "" {
		findings.Propose(f, "write the row again", map[string]string{"do": fault.Repair})
	}
}

// lostReleases reports the releases that a slot's owner still has to adopt. Once it has, nothing needs them.
// A missing fence row proves neither, and has its own finding.
func (s *stateScan) lostReleases(_ context.Context, region string) error {
	lost := s.audits[region].LostReleases
	for _, n := range slices.Sorted(maps.Keys(lost)) {
		if n < 0 || n >= slot.Count {
			continue
		}
		owner := s.Owners[n]
		target := s.audits[owner.Region]
		if target == nil || owner.Forced() || owner.Epoch-slot.Epoch(owner.Epoch.Region()) != lost[n] {
			continue
		}
		if slices.ContainsFunc(target.Fences, func(f fenceRow) bool { return f.Slot == n && f.Replica && f.HomeEpoch < owner.Epoch }) {
			s.reportFault(region, rowdiff.Fault{
				Row: releaseRow(n, int64(lost[n])), Slot: n, Differences: []rowdiff.Difference{rowdiff.Lost("lockstep_released (row)")},
				Problem: "the row in lockstep_released is lost, so " + owner.Region + " cannot adopt the slot; restore the row, or fail over the region that now owns the slot",
			})
		}
	}
	return nil
}
