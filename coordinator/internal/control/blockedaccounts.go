package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file lets an unattended rejoin pass the accounts that a handover has blocked. None of them becomes spendable, because:
//  1. The rejoin leaves the block and the findings as they are, and the slot cannot be handed over.
//  2. The account's replicas are blocked first, because a damaged home proves nothing about them. A failover leaves those blocks in place.
//  3. A finding passes only in a region that has blocked its account. damagedaccounts.go adds the blocks of the rejoin itself.

// passedAccounts has the blocks that do not stop a task.
type passedAccounts []place.AccountProblem

func isAdoptionBlock(p place.AccountProblem) bool {
	return p.Account != "" && history.IsAdoptionBlock(p.Cause)
}

// passed returns nothing for an operator's command, whose success means that every account is usable.
func (s Accounts) passed(ctx context.Context) (passedAccounts, error) {
	if !s.passesBlocked {
		return nil, nil
	}
	regions := s.File.Names()
	blocked := make([][]place.AccountProblem, len(regions))
	var reads errgroup.Group
	for i, region := range regions {
		reads.Go(func() (err error) {
			blocked[i], err = s.listAccounts(ctx, region, protocol.Blocks, s.Timeout)
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	return slices.DeleteFunc(slices.Concat(blocked...), func(p place.AccountProblem) bool { return !isAdoptionBlock(p) }), nil
}

// blockReplicas mirrors the homes' blocks in the other regions, and returns passed with the new blocks.
func (s Accounts) blockReplicas(ctx context.Context, passed passedAccounts) (passedAccounts, error) {
	if len(passed) == 0 {
		return nil, nil
	}
	owners, ownersErr := s.owners(ctx)
	databases, err := s.databases(ctx)
	if err := errors.Join(ownersErr, err); err != nil {
		return nil, err
	}
	for _, block := range passed.missingMirrors(owners, s.File.Names()) {
		for _, database := range databases {
			if database.Name != block.Participant || database.Endpoints[block.Region] == "" {
				continue
			}
			if err := s.storeBlock(ctx, database.Endpoints[block.Region], block); err != nil {
				return nil, fmt.Errorf("block account %q of %s in %s: %w", block.Account, block.Participant, block.Region, err)
			}
			passed = append(passed, block)
		}
	}
	return passed, nil
}

// missingMirrors ignores a replica's block, which is no reason to stop a home.
func (all passedAccounts) missingMirrors(owners *slot.Map, regions []string) (missing passedAccounts) {
	for _, block := range all {
		if owners[slot.Of(block.Account)].Region != block.Region {
			continue
		}
		block.Cause = history.HomeWasBlocked
		for _, region := range regions {
			if block.Region = region; !all.hasAccount(block) {
				missing = append(missing, block)
			}
		}
	}
	return missing
}

func (s Accounts) storeBlock(ctx context.Context, endpoint string, block place.AccountProblem) error {
	do := "block"
	if isDamageBlock(block) {
		do = "isolate"
	}
	body, err := json.Marshal(map[string]string{"do": do, "account": block.Account, "cause": block.Cause})
	if err != nil {
		return err
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	_, err = s.callParticipant(ctx, http.MethodPost, endpoint, protocol.Repair, body)
	return err
}

// in returns the accounts that must stay in a region: those that it has blocked, and those that are damaged in another one.
func (all passedAccounts) in(region string) passedAccounts {
	return slices.DeleteFunc(slices.Clone(all), func(p place.AccountProblem) bool { return p.Region != region && !isDamageBlock(p) })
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
		return p.Participant == f.Participant && p.Account == f.Account && p.Region == f.Region
	})
}

// stall returns why a region's replicas are stalled, unless only these accounts reject their postings.
func (all passedAccounts) stall(status *adminclient.RegionStatus) string {
	if others := slices.DeleteFunc(slices.Clone(status.Incomplete), all.hasAccount); len(status.Incomplete) > 0 && len(others) == 0 {
		return ""
	}
	return status.ApplyStuck
}
