package control

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file lets an unattended rejoin pass the accounts that it cannot repair. No money is spent twice, because:
//  1. The rejoining region first stores a block that stops every try and read of the account, also after a promotion.
//  2. Only a repair ends that block, once the account is equal in all regions.
//  3. The other regions serve the account as they did before the rejoin.

func isDamageBlock(p place.AccountProblem) bool { return history.IsDamageBlock(p.Cause) }

// isAboutOneAccount excludes a lost transaction, which also concerns other accounts, and an invariant, whose name is no account.
func isAboutOneAccount(f reconcile.Finding) bool {
	return f.Participant != "" && f.Account != "" && f.Rest == "" && f.Class != reconcile.Invariant && notLost(f)
}

// isolates reports whether a finding, in any region, is about an account that is blocked as damaged in one region.
func (all passedAccounts) isolates(region string, f reconcile.Finding) bool {
	return isAboutOneAccount(f) && slices.ContainsFunc(all, func(p place.AccountProblem) bool {
		return isDamageBlock(p) && p.Region == region && p.Participant == f.Participant && p.Account == f.Account
	})
}

// isolate blocks the findings' accounts in the rejoining region, and returns all blocks as the participants now list them.
// A participant that cannot do so is only reported, because its findings then keep the region out.
func (r *RecoveryRun) isolate(ctx context.Context, findings []reconcile.Finding, passed passedAccounts) (passedAccounts, error) {
	if !r.s.passesBlocked {
		return passed, nil
	}
	databases, err := r.s.databases(ctx)
	if err != nil {
		return nil, err
	}
	asked := slices.Clone(passed)
	for _, f := range findings {
		if !isAboutOneAccount(f) || asked.isolates(r.req.Region, f) {
			continue
		}
		block := place.AccountProblem{Region: r.req.Region, Participant: f.Participant, Account: f.Account, Slot: slot.Of(f.Account),
			Cause: fmt.Sprintf("%sdrift finding %s (%s) in %s was unresolved", history.DamagedAtRejoin, f.ID, f.Class, f.Region)}
		asked = append(asked, block)
		for _, database := range databases {
			if database.Name != f.Participant || database.Endpoints[block.Region] == "" {
				continue
			}
			if err := r.s.accounts.storeBlock(ctx, database.Endpoints[block.Region], block); err != nil {
				r.progress(fmt.Sprintf("account %q of %s cannot be blocked alone", f.Account, f.Participant) + because(err))
			}
		}
	}
	if len(asked) == len(passed) {
		return passed, nil
	}
	return r.s.accounts.passed(ctx)
}

// awaitedStall describes a region's stalled replicas, or returns "" if only damaged accounts reject their postings.
// The region's journal keeps every effect that is not applied, and a promotion applies those first.
func (s Accounts) awaitedStall(ctx context.Context, status *adminclient.RegionStatus) string {
	passed, err := s.passed(ctx)
	if err == nil && slices.DeleteFunc(passed, func(p place.AccountProblem) bool { return !isDamageBlock(p) }).stall(status) == "" {
		return ""
	}
	return "waiting for a participant: " + status.ApplyStuck + because(err)
}

var errAccountsFail = errors.New("some accounts reject their postings")

// treatingFailures interrupts a step that waits for replicas whenever further accounts reject their postings, and repeats it
// after it has repaired or isolated those.
func (r automaticRejoin) treatingFailures(step func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		var treated passedAccounts
		for {
			stepCtx, interrupt := context.WithCancelCause(ctx)
			var failing passedAccounts
			var watch sync.WaitGroup
			watch.Go(func() {
				failing = r.awaitFailures(stepCtx, treated)
				interrupt(errAccountsFail)
			})
			err := step(stepCtx)
			interrupt(nil)
			watch.Wait()
			if err == nil || !errors.Is(context.Cause(stepCtx), errAccountsFail) {
				return err
			}
			if err := r.treat(ctx, failing); err != nil {
				return err
			}
			treated = append(treated, failing...)
		}
	}
}

// awaitFailures returns further accounts that keep rejecting their postings in the region, or nothing once ctx ends.
func (r automaticRejoin) awaitFailures(ctx context.Context, known passedAccounts) passedAccounts {
	for r.s.pause(ctx) == nil {
		isKnown := func(p place.AccountProblem) bool { return p.Account == "" || known.hasAccount(p) }
		if failing := slices.DeleteFunc(IncompleteIn(r.req.Region, r.s.region(ctx, r.req.Region)), isKnown); len(failing) > 0 {
			return failing
		}
	}
	return nil
}

// treat compares only some accounts, because the region still lacks postings of the others.
func (r automaticRejoin) treat(ctx context.Context, failing passedAccounts) error {
	found, err := r.compareAccounts(ctx, failing)
	if err != nil || len(found) == 0 {
		return err
	}
	if err := r.repair(ctx, found); err != nil {
		return err
	}
	if found, err = r.compareAccounts(ctx, failing); err != nil {
		return err
	}
	_, err = r.isolate(ctx, found, nil)
	return err
}

// compareAccounts stores and returns the findings about some accounts in the region.
func (r automaticRejoin) compareAccounts(ctx context.Context, accounts passedAccounts) ([]reconcile.Finding, error) {
	scanner, err := r.s.drift.scanner(ctx, r.actor, ScanRequest{})
	if err != nil {
		return nil, err
	}
	ids := map[string][]string{}
	for _, p := range accounts {
		ids[p.Participant] = append(ids[p.Participant], p.Account)
	}
	return scanner.CompareAccounts(ctx, r.s.Arbiter, r.req.Region, ids)
}
