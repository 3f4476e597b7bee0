package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/rowdiff"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file reports blocked accounts, and completes an adoption that was refused.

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

func (s *stateScan) blocks(ctx context.Context, region string) error {
	var blocked []string
	for _, block := range s.audits[region].Blocks {
		blocked = append(blocked, block.Account)
	}
	digests := s.newAccountScan(&ScanReport{}, s.name).read(ctx, blocked, false, nil) // A region that does not answer leaves the finding without a repair.
	for _, block := range s.audits[region].Blocks {
		id := block.Account
		repaired := block.Gid == "" && !s.reported[[2]string{"", id}]
		for _, peer := range s.Regions {
			if local, other := s.account(region, id), s.account(peer, id); local != nil && other != nil {
				repaired = repaired && !other.Unsound && other.Problem == "" && other.Definition == local.Definition && other.Balance == local.Balance
			} else if s.Participants(peer)[s.name] != "" {
				local, other := digests[region][id], digests[peer][id]
				repaired = repaired && local.trusted() && other.trusted() && local.Settled == other.Settled && other.Want == ""
			}
		}
		f := s.report(region, id, "account %s is blocked in %s until its other findings are repaired: %s", id, region, block.Cause)
		findings.SetDifferences(f, rowdiff.Of("lockstep_blocked (row)", rowdiff.Present, rowdiff.Missing))
		if f.Gid = cmp.Or(block.Gid, "adoption"); repaired {
			f.Text = findings.EqualButBlocked(f, block.Cause)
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
		if owner := s.Owners[slot.Of(block.Account)]; owner.Region == region && !owner.Forced() && strings.HasPrefix(block.Cause, history.AdoptionRefused) {
			return len(s.Owners.Unrecovered()) == 0
		}
	}
	return false
}
