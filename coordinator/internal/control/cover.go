package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file ends a region's cover before its data is replaced or removed. No half-changed region is promoted, because:
//  1. A promotion and the end of a cover both compare the roster's revision, so only one of them succeeds.
//  2. A region is not covered again until it has been current.

const giveUpChange = "its records are given up"

// coveredError stops an automatic step that would change a covered region's data. Unattended.Perform then ends the cover.
type coveredError struct{ change string }

func (e *coveredError) Error() string { return "the region's cover must end before " + e.change }

// uncover ends a region's cover, if it has one.
func (s editor) uncover(ctx context.Context, a Actor, region, change string) error {
	readCtx, cancel := s.within(ctx)
	defer cancel()
	roster, row, err := s.Arbiter.Roster(readCtx)
	if err != nil || !roster.Regions[region].Covered {
		return err
	}
	return s.uncoverAt(ctx, a, region, change, row.Rev)
}

// uncoverForOperator ends a region's cover before an operator replaces data that is already lost or refused.
// While no other region is sound, the cover stays, because that region is then the only one that the operator can make serve.
func (s editor) uncoverForOperator(ctx context.Context, a Actor, region, change string) error {
	if err := s.uncover(ctx, a, region, change); !errors.Is(err, errMayBeOnlyCopy) {
		return err
	}
	return nil
}

// PrepareRestore must precede the first write of a backup into a region's empty stores.
func (s Membership) PrepareRestore(ctx context.Context, a Actor, region string) error {
	return s.uncoverForOperator(ctx, a, region, "it is restored from a backup")
}

var errMayBeOnlyCopy = errors.New("may have the only intact data")

// uncoverAt fails unless the roster still has a revision.
func (s editor) uncoverAt(ctx context.Context, a Actor, region, change string, revision int64) error {
	ctx, cancel := s.within(ctx)
	defer cancel()
	roster, row, err := s.Arbiter.Roster(ctx)
	if err != nil {
		return err
	}
	if row.Rev != revision {
		return fail(Conflict, Action{Kind: Repeat}, "the roster has changed, so the cover and the data of %s are left unchanged", region)
	}
	if err := s.requireSoundSources(ctx, roster, region); err != nil {
		return fail(Conflict, Action{Kind: ShowStatus}, "%s %w, so it is left unchanged: %w", region, errMayBeOnlyCopy, err)
	}
	value, err := json.Marshal(roster.Uncover(region))
	if err != nil {
		return err
	}
	return s.audited(ctx, a, "survive region", fmt.Sprintf("uncover %s: %s", region, change), func() error {
		_, err := s.Arbiter.Put(ctx, row.Table, arbiter.Row{Key: row.Key, Value: value, Rev: revision})
		return err
	})
}

// requireSoundSources fails unless some region is current, and the stores and replicated participants of each current one are accepted.
// A participant does not count if the covered region rejoins without its database, because no step changes that database.
// Neither does one of which it has the last replica. No other replica has accepted anything since, and they wait for this one.
func (s deployment) requireSoundSources(ctx context.Context, roster survival.Roster, covered string) error {
	s.rejoining = covered
	left, err := s.spared(ctx)
	if err != nil {
		return fmt.Errorf("read which databases %s does without: %w", covered, err)
	}
	err = errNoCurrentRegion
	for name, member := range roster.Regions {
		if member.State != survival.Current {
			continue
		}
		if err = s.requireSound(ctx, name, slices.Concat(left.skipped, left.last)); err != nil {
			return err
		}
	}
	return err
}

var errNoCurrentRegion = errors.New("no region is current")

func (s deployment) requireSound(ctx context.Context, region string, skipped []string) error {
	if r := s.region(ctx, region); r.Status == nil {
		return fmt.Errorf("%s does not answer: %s", region, r.Error)
	}
	part, err := s.failingPart(ctx, region, func(c health.Component) bool { return c.Kind == health.Participant && slices.Contains(skipped, c.Name) })
	if err == nil && part != "" {
		return fmt.Errorf("%s is failing in %s", part, region)
	}
	return err
}

// rewritesData is false for the repairs that only restart replication. Even a restored record changes what a takeover posts.
func rewritesData(f *reconcile.Finding) bool {
	return f.Class != reconcile.Unpublished && f.Class != reconcile.Stale
}

func describeRepair(f *reconcile.Finding) string {
	return fmt.Sprintf("finding %s of class %s is repaired", f.ID, f.Class)
}

// uncoverForRepair precedes a finding's repair, or a decision that changes data.
func (s editor) uncoverForRepair(ctx context.Context, a Actor, f *reconcile.Finding) error {
	if !rewritesData(f) {
		return nil
	}
	changed := struct{ Region string }{f.Region}
	if f.Class == reconcile.Unreplicated { // The finding names the region that lacks a posting, and its evidence the one that loses it.
		if err := json.Unmarshal(f.Evidence, &changed); err != nil {
			return fmt.Errorf("the evidence of finding %s: %w", f.ID, err)
		}
	}
	return s.uncover(ctx, a, changed.Region, describeRepair(f))
}
