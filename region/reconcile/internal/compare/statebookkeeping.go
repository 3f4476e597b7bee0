package compare

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This section reports the wrong rows of a participant's bookkeeping, which belong to no account.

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

// This section reports blocked accounts, and completes an adoption that was refused.

// refused reports whether a region has blocked an account because it could not adopt it.
// A mirrored block counts only at a home, where it may hide a later refusal.
func (s *stateScan) refused(region, id string) bool {
	for _, block := range s.audits[region].Blocks {
		if block.Account == id && block.Gid == "" {
			return block.Cause != history.HomeWasBlocked || s.Owners[slot.Of(id)].Region == region
		}
	}
	return false
}

// isDamagedEverywhere holds after a damaged account was copied. That its copies are equal then proves nothing.
func (s *stateScan) isDamagedEverywhere(id string) bool {
	for _, audit := range s.audits {
		isDamaged := false
		for _, block := range audit.Blocks {
			isDamaged = isDamaged || block.Account == id && history.IsDamageBlock(block.Cause)
		}
		if !isDamaged {
			return false
		}
	}
	return true
}

func (s *stateScan) blocks(ctx context.Context, region string) error {
	var blocked []string
	for _, block := range s.audits[region].Blocks {
		blocked = append(blocked, block.Account)
	}
	digests := s.newAccountScan(&Report{}, s.name).read(ctx, blocked, false, nil) // A region that does not answer leaves the finding without a repair.
	for _, block := range s.audits[region].Blocks {
		id := block.Account
		repaired := block.Gid == "" && !s.reported[[2]string{"", id}] && !s.isDamagedEverywhere(id)
		for _, peer := range s.Regions {
			if local, other := s.account(region, id), s.account(peer, id); local != nil && other != nil {
				repaired = repaired && !other.Unsound && other.Problem == "" && other.Definition == local.Definition && other.Balance == local.Balance
			} else if s.Participants(peer)[s.name] != "" {
				local, other := digests[region][id], digests[peer][id]
				isEqual := local.trusted() && other.trusted() && local.Settled == other.Settled && other.Want == ""
				wasOnlyARow := digests[region] != nil && digests[peer] != nil && local == nil && other == nil
				switch {
				case history.IsDamageBlock(block.Cause): // It may lack a closing, which need not change the state.
					isEqual = isEqual && local.Posted == other.Posted || wasOnlyARow
				case block.Cause == history.HomeWasBlocked:
					isEqual = isEqual || wasOnlyARow
				}
				repaired = repaired && isEqual
			}
		}
		f := s.report(region, id, "account %s is blocked in %s until its other findings are repaired: %s", id, region, block.Cause)
		findings.SetDifferences(f, rowdiff.Of("lockstep_blocked (row)", rowdiff.Present, rowdiff.Missing))
		if f.Gid = cmp.Or(block.Gid, "adoption"); repaired {
			findings.MarkEqualButBlocked(f, block.Cause)
			findings.Propose(f, "complete the adoption and unblock the account", findings.AccountRepair{Do: "unblock", Account: id})
		}
	}
	return nil
}

// repairRereads bounds awaitRepairs, whose pause doubles each time.
const repairRereads = 3

// awaitRepairs gives the coordinators time to unblock the accounts of a handover. It drops no finding: the next scan decides.
func (s *stateScan) awaitRepairs(ctx context.Context, regions []string, pause time.Duration) error {
	for _, region := range regions {
		latest := s.audits[region]
		for n := 0; n < repairRereads && s.expectsRepair(region, latest); n++ {
			s.rep.waited += pause << n
			if err := remote.Sleep(ctx, pause<<n); err != nil {
				return err
			}
			latest = &audit{}
			if _, err := s.ask(ctx, region, "", latest); err != nil {
				return fmt.Errorf("read the blocks in %s again: %w", region, err)
			}
		}
	}
	return nil
}

// expectsRepair reports whether an audit has a block that the region's coordinators may be repairing.
func (s *stateScan) expectsRepair(region string, a *audit) bool {
	if a == nil || s.Owners == nil {
		return false
	}
	for _, block := range a.Blocks {
		if owner := s.Owners[slot.Of(block.Account)]; owner.Region == region && !owner.Forced() && history.IsAdoptionBlock(block.Cause) {
			return len(s.Owners.Unrecovered()) == 0
		}
	}
	return false
}
