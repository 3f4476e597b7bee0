package control

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file brings a region back without an operator.

// rejoin asks only the current regions, which have everything. Any other may be dead, or have events past its seals.
func (u Unattended) rejoin(ctx context.Context, action survival.Action) error {
	roster, _, err := u.s.Arbiter.Roster(ctx)
	if err != nil {
		return err
	}
	u.s = u.without(slices.DeleteFunc(roster.NotCurrent(u.s.File.Names()), func(name string) bool { return name == action.Region }))
	switch action.Kind {
	case survival.Admit:
		return u.catchUp(ctx, action.Region)
	case survival.FailBack:
		return u.failBack(ctx, action)
	}
	return u.recoverRegion(ctx, action)
}

// catchUp waits until some regions have every account definition, and every event that any journal has now.
// The goal comes from those journals. What a region has heard of them may be older than the decisions that were trimmed without it.
func (u Unattended) catchUp(ctx context.Context, regions ...string) error {
	if err := u.makeDefinitionsStrict(ctx, regions...); err != nil {
		return err
	}
	goal := map[[2]int]uint64{}
	for _, source := range u.s.File.Names() {
		ends, err := u.journalEnds(ctx, source)
		if err != nil {
			return err
		}
		for origin, chains := range ends {
			for n, seq := range chains {
				goal[[2]int{origin, n}] = max(goal[[2]int{origin, n}], seq)
			}
		}
	}
	wait := millis(DefaultRecovery().WaitMillis)
	for _, region := range regions {
		err := u.s.members.refill(ctx, u.actor, region, wait, u.progress)
		if err == nil {
			err = u.s.await(ctx, wait, u.progress, func(ctx context.Context) (string, error) { return u.lag(ctx, region, goal) })
		}
		if err != nil {
			return fmt.Errorf("wait for %s to catch up: %w", region, err)
		}
	}
	return nil
}

func (u Unattended) journalEnds(ctx context.Context, region string) (ends Positions, _ error) {
	if err := u.s.Regions.Call(ctx, region, http.MethodGet, adminclient.AppliedPath+"?journal", &ends); err != nil {
		return nil, fmt.Errorf("read the journal's positions in %s: %w", region, err)
	}
	return ends, nil
}

// lag returns "" if a region's journal has reached a goal.
func (u Unattended) lag(ctx context.Context, region string, goal map[[2]int]uint64) (string, error) {
	ends, err := u.journalEnds(ctx, region)
	var missing uint64
	for chain, seq := range goal {
		missing += seq - min(seq, ends[chain[0]][chain[1]])
	}
	if err != nil || missing == 0 {
		return "", err
	}
	return fmt.Sprintf("the journal of %s lacks %d events", region, missing), nil
}

func unattendedRecovery(action survival.Action) RecoverRequest {
	req := DefaultRecovery()
	req.Region, req.Reason = action.Region, unattendedReason+": "+action.Why
	return req
}

// recoverRegion needs no consent for empty or outdated stores, because they had no commit that the survivor lacks.
func (u Unattended) recoverRegion(ctx context.Context, action survival.Action) error {
	req := unattendedRecovery(action)
	req.NoFailback = true
	run, err := u.s.StartRecovery(ctx, u.actor, req)
	if err != nil {
		return err
	}
	run.isUnattended = true
	run.seedSource = u.self
	return run.Run(ctx, u.progress)
}

// consentsToLoss reports whether the region's own records may be given up. An unattended recovery proves again that it loses nothing.
func (r *RecoveryRun) consentsToLoss(ctx context.Context) bool {
	if !r.isUnattended {
		return r.req.DisksLost
	}
	_, owners, err := r.s.membership(ctx)
	var roster survival.Roster
	if err == nil {
		roster, _, err = r.s.Arbiter.Roster(ctx)
	}
	if err != nil {
		r.progress("could not check that the failover was complete" + because(err))
		return false
	}
	return roster.IsOut(r.req.Region) && !roster.Regions[r.req.Region].Covered && survival.AllStrict(owners) && len(allSlots.ownedBy(owners, r.req.Region)) == 0
}

// requireNoLostCommit stops an unattended recovery that finds what a complete failover cannot leave.
func (r *RecoveryRun) requireNoLostCommit(ctx context.Context) error {
	all, err := r.s.divergentOutcomes(ctx)
	if err != nil {
		return err
	}
	for _, d := range all.Transactions {
		if d.Theirs == "commit" && d.Ours != "commit" {
			return fail(Conflict, Action{Kind: ListDivergence}, "%s has committed %s, which is %s in %s, although the failover should have lost nothing; nothing was posted", d.Origin, d.Gid, d.Ours, d.Owner)
		}
	}
	return nil
}

func (u Unattended) failBack(ctx context.Context, action survival.Action) error {
	run := &RecoveryRun{s: u.s, req: unattendedRecovery(action), actor: u.actor, progress: u.progress}
	if err := run.resumeOperation(ctx); err != nil {
		return err
	}
	return run.failBack(ctx)
}
