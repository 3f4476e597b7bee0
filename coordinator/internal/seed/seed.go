// Package seed brings a running region past history that has expired, under --survive region.
//
// No effect is lost, because:
//  1. The goal is a current region's positions, and the seed waits until that region's participants have applied them.
//  2. Each replicated database then copies that region's postings. Its barrier makes each count once.
//  3. Only then does the journal count the goal as received and applied, in one SQL transaction for each of its databases.
//
// Every step is safe to repeat, and the journal records that a seed is unfinished.
package seed

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func (s *Service) seed(ctx context.Context, source string) error {
	goal, err := fetch[journal.SeedState](ctx, s, source, StatePath)
	if err != nil {
		return err
	}
	seals, err := s.Arbiter.AllSeals(ctx)
	if err != nil {
		return err
	}
	if err := s.requireOut(ctx, source); err != nil {
		return err
	}
	if err := s.Databases.CheckCopy(source); err != nil {
		return err
	}
	seeding, err := s.Journal.BeginSeed(ctx, s.Index, goal, seals)
	if err != nil {
		return err
	}
	if err := s.awaitApplied(ctx, source, goal); err != nil {
		return err
	}
	if err := s.Databases.CopyFrom(ctx, source, s.report); err != nil {
		return err
	}
	if err := s.copyRows(ctx, source, seeding, goal.LastID); err != nil {
		return err
	}
	latest, err := fetch[journal.SeedState](ctx, s, source, StatePath)
	if err != nil {
		return err
	}
	if err := s.requireOut(ctx, source); err != nil {
		return err
	}
	return seeding.Finish(ctx, latest)
}

// requireOut fails unless the source has every commit, and nothing can promote this region.
func (s *Service) requireOut(ctx context.Context, source string) error {
	roster, _, err := s.Arbiter.Roster(ctx)
	if err != nil {
		return err
	}
	owners, err := s.Arbiter.Owners(ctx)
	if err != nil {
		return err
	}
	return check(roster, owners, s.Region, source)
}

func check(roster survival.Roster, owners *slot.Map, region, source string) error {
	if roster.Regions[region].Covered || slices.ContainsFunc(owners[:], func(o slot.Owner) bool { return o.Region == region || o.To == region }) {
		return fmt.Errorf("region %s has slots or may still be promoted", region)
	}
	return roster.CheckTakeover(region, source, owners)
}

func (s *Service) awaitApplied(ctx context.Context, source string, goal journal.SeedState) error {
	for {
		var applied map[int]map[int]uint64
		if err := s.Regions().Call(ctx, source, http.MethodGet, adminclient.AppliedPath, &applied); err != nil {
			return fmt.Errorf("read the position of the accounts in %s: %w", source, err)
		}
		var missing uint64
		for _, end := range goal.Ends {
			missing += end.Head.Seq - min(end.Head.Seq, applied[end.Origin][end.Slot])
		}
		if missing == 0 {
			return nil
		}
		s.report(fmt.Sprintf("waiting for %d events to reach the accounts in %s", missing, source))
		if !delay.Wait(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

func (s *Service) copyRows(ctx context.Context, source string, seeding *journal.Seeding, lastID int64) error {
	for after := int64(0); after < lastID; {
		page, err := fetch[[]journal.SeedRow](ctx, s, source, fmt.Sprintf("%s?after=%d", RowsPath, after))
		if err != nil || len(page) == 0 {
			return err
		}
		if err := seeding.Add(ctx, page); err != nil {
			return err
		}
		after = page[len(page)-1].ID
		s.report(fmt.Sprintf("copied the journal of %s up to row %d of %d", source, min(after, lastID), lastID))
	}
	return nil
}
