package control

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file brings a region back without an operator.

// rejoinPoll is short, because the deployment is unprotected during each wait of a rejoin.
const rejoinPoll = 250 * time.Millisecond

// rejoin asks only the current regions, which have everything. Any other may be dead, or have events past its seals.
func (u Unattended) rejoin(ctx context.Context, action survival.Action) error {
	roster, _, err := u.s.Arbiter.Roster(ctx)
	if err != nil {
		return err
	}
	var rejoining string
	if action.Kind == survival.Recover || action.Kind == survival.Admit { // A move needs every database.
		rejoining = action.Region
	}
	u.s = u.without(slices.DeleteFunc(roster.NotCurrent(u.s.File.Names()), func(name string) bool { return name == action.Region }), rejoining)
	member := roster.Regions[action.Region] // If it has changed since the action was decided, the action's write fails.
	switch action.Kind {
	case survival.Admit:
		return u.catchUpBy(ctx, u.s.members.definitionsFor(member), action.Region)
	case survival.FailBack:
		return u.failBack(ctx, action)
	case survival.Drain:
		return u.drain(ctx, action)
	case survival.CompleteMove:
		return u.completeMove(ctx)
	}
	return u.recoverRegion(ctx, action, member)
}

func (u Unattended) catchUp(ctx context.Context, regions ...string) error {
	return u.catchUpBy(ctx, u.s.members.copyAccounts, regions...)
}

// catchUpBy waits until some regions have every account definition, and every event that any journal has now.
// The goal comes from those journals. What a region has heard of them may be older than the decisions that were trimmed without it.
func (u Unattended) catchUpBy(ctx context.Context, define defineAccounts, regions ...string) error {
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
		err := u.s.members.refill(ctx, u.actor, region, define, wait, u.progress)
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
	req.Move = automaticMove()
	return req
}

func (u Unattended) recoverRegion(ctx context.Context, action survival.Action, member survival.Member) error {
	req := unattendedRecovery(action)
	req.NoFailback = true
	run, err := u.s.StartRecovery(ctx, u.actor, req)
	if err != nil {
		return err
	}
	run.req.DisksLost = true // The proof in automaticRejoin.permitChange replaces an operator's consent.
	run.mode = automaticRejoin{run, u.self, member}
	return run.Run(ctx, u.progress)
}

// repeatUncovered ends the cover of an action's region, and does the work again. It does not write action.Then, which has the cover.
func (u Unattended) repeatUncovered(ctx context.Context, action survival.Action, owners *slot.Map, roster arbiter.In, change string) error {
	if err := u.hooks.Prepare(ctx, survival.TakeOver, owners); err != nil {
		return fmt.Errorf("%s stays covered, because the journal of %s may be outdated: %w", action.Region, u.self, err)
	}
	if err := u.s.uncoverAt(ctx, u.actor, action.Region, change, roster.Rev); err != nil {
		return err
	}
	return u.work(ctx, action, owners, roster)
}

func (u Unattended) failBack(ctx context.Context, action survival.Action) error {
	run := &RecoveryRun{s: u.s, req: unattendedRecovery(action), actor: u.actor, progress: u.progress}
	if err := run.resumeOperation(ctx); err != nil {
		return err
	}
	run.req.Move.Waive = upgradeWaivers
	if err := run.failBack(ctx); err != nil {
		return err
	}
	return u.forgetHomes(ctx, action.Region)
}
