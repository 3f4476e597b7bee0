package control

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/lockstep-tx/lockstep/coordinator/internal/seed"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
)

// This file has the steps of an automatic rejoin for history that the other regions no longer keep.

var errHistoryExpired = errors.New("no other region keeps any more (--keep-finished)")

// seedingIfNeeded lets a step continue past expired history.
func (r automaticRejoin) seedingIfNeeded(step func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if err := r.awaitSeed(ctx, false); err != nil { // The rows of an interrupted seed can hide the gap.
			return err
		}
		if err := step(ctx); !errors.Is(err, errHistoryExpired) {
			return err
		}
		if err := r.permitChange(ctx, "it is seeded"); err != nil {
			return err
		}
		if err := r.s.audited(ctx, r.actor, "seed", r.req.Region+" from "+r.source, func() error { return r.awaitSeed(ctx, true) }); err != nil {
			return err
		}
		return step(ctx)
	}
}

// awaitSeed returns nil once the region has no unfinished seed. With isNeeded, it starts one.
func (r automaticRejoin) awaitSeed(ctx context.Context, isNeeded bool) error {
	hasRun := false
	return r.s.await(ctx, r.wait(), r.progress, func(ctx context.Context) (string, error) {
		state, err := r.askSeed(ctx, isNeeded && !hasRun)
		switch {
		case err != nil:
			return err.Error(), nil
		case state.Failure != "":
			return "", fail(Incomplete, Action{Kind: ShowStatus}, "region %s needs expired history, and its seed has stopped: %s", r.req.Region, text.Escape(state.Failure))
		case state.Step != "":
			hasRun = true
			return "seeding: " + text.Escape(state.Step), nil
		case hasRun && !state.Seeded:
			return "", fail(Incomplete, Action{Kind: ShowStatus}, "the seed of region %s was interrupted", r.req.Region)
		case hasRun:
			if status := r.s.region(ctx, r.req.Region).Status; status == nil || status.NotKept != "" {
				return "waiting for replication to continue after the seed", nil
			}
		}
		return "", nil
	})
}

// askSeed asks every coordinator, so that one that no longer leads ends its seed.
func (r automaticRejoin) askSeed(ctx context.Context, isNeeded bool) (leader seed.Progress, failures error) {
	query := url.Values{"source": {r.source}, "needed": {strconv.FormatBool(isNeeded)}}
	for _, base := range r.s.Regions.Addresses(r.req.Region) {
		var state seed.Progress
		failures = errors.Join(failures, r.s.Regions.CallAt(ctx, base, http.MethodPost, seed.Path+"?"+query.Encode(), &state))
		if state.Leads {
			leader = state
		}
	}
	if !leader.Leads {
		return leader, fmt.Errorf("waiting for the coordinator that seeds %s%s", r.req.Region, because(failures))
	}
	return leader, nil
}

// closeExpired removes from a list the commits that their owner has forgotten. A settlement would post them again.
// It must follow the hand-back, which stops at a commit that the arbiter proves to be lost.
func (r automaticRejoin) closeExpired(ctx context.Context, all *Divergences) error {
	isExpired := func(d *Divergent) bool { return d.Ours == "unknown" && d.Waits == "" && d.Origin == r.req.Region }
	if !slices.ContainsFunc(all.Transactions, isExpired) {
		return nil
	}
	if err := r.permitChange(ctx, "its expired commits are closed"); err != nil {
		return err
	}
	for _, d := range all.Transactions {
		if !isExpired(d) {
			continue
		}
		if err := r.s.closeRecords(ctx, d, "the failover was complete, and the outcome has expired"); err != nil {
			return err
		}
	}
	all.Transactions = slices.DeleteFunc(all.Transactions, isExpired)
	return nil
}
