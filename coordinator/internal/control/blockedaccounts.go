package control

import (
	"context"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// This file lets an unattended rejoin pass the accounts that a handover has blocked. None of them becomes spendable, because:
//  1. The rejoin leaves the block and the findings as they are, and the slot cannot be handed over.
//  2. A finding in another region passes only if a failover to that region would block the account; see blockFindings.

// passedAccounts has the blocks that do not stop a task.
type passedAccounts []place.AccountProblem

func isAdoptionBlock(p place.AccountProblem) bool {
	return p.Account != "" && strings.HasPrefix(p.Cause, history.AdoptionRefused)
}

// passed returns nothing for an operator's command, whose success means that every account is usable.
func (s Accounts) passed(ctx context.Context) (all passedAccounts, _ error) {
	if !s.passesBlocked {
		return nil, nil
	}
	for _, region := range s.File.Names() {
		blocked, err := s.listAccounts(ctx, region, protocol.Blocks, s.Timeout)
		if err != nil {
			return nil, err
		}
		all = append(all, slices.DeleteFunc(blocked, func(p place.AccountProblem) bool { return !isAdoptionBlock(p) })...)
	}
	return all, nil
}

func (all passedAccounts) hasSlot(n int) bool {
	return slices.ContainsFunc(all, func(p place.AccountProblem) bool { return p.Slot == n })
}

func (all passedAccounts) hasAccount(other place.AccountProblem) bool {
	return slices.ContainsFunc(all, func(p place.AccountProblem) bool {
		return p.Region == other.Region && p.Participant == other.Participant && p.Account == other.Account
	})
}

// covers excludes a lost transaction, which also concerns other accounts.
func (all passedAccounts) covers(f reconcile.Finding) bool {
	return notLost(f) && slices.ContainsFunc(all, func(p place.AccountProblem) bool {
		return p.Participant == f.Participant && p.Account == f.Account && (p.Region == f.Region || f.MakesUnusable())
	})
}

// stall returns why a region's replicas are stalled, unless only these accounts reject their postings.
func (all passedAccounts) stall(status *adminclient.RegionStatus) string {
	if others := slices.DeleteFunc(slices.Clone(status.Incomplete), all.hasAccount); len(status.Incomplete) > 0 && len(others) == 0 {
		return ""
	}
	return status.ApplyStuck
}
