package control

import (
	"context"
	"errors"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/internal/participantstore"
	"github.com/lockstep-tx/lockstep/region/place"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file gives a covered region its missing account definitions from the arbiter. A survivor's database may have been rolled back,
// and the arbiter drops the definitions once the region is current.

// definitionsFor returns how a region gets the definitions that it has missed.
func (s Membership) definitionsFor(member survival.Member) defineAccounts {
	if !member.Covered {
		return s.copyAccounts
	}
	return func(ctx context.Context, region string, others []string, progress func(string)) error {
		if err := s.restoreKept(ctx, region); err != nil {
			return err
		}
		progress("restored the account definitions that the arbiter has kept for " + region)
		if isIntact, err := s.isIntact(ctx, region, member); err != nil || isIntact {
			return err
		}
		return s.copyAccounts(ctx, region, others, progress)
	}
}

func (s Membership) restoreKept(ctx context.Context, region string) error {
	readCtx, cancel := s.within(ctx)
	defer cancel()
	table, tableErr := registry.Load(readCtx, s.Arbiter)
	left, err := s.spared(ctx)
	if err := errors.Join(tableErr, err); err != nil {
		return err
	}
	err = place.RestoreDefinitionsIn(ctx, s.Arbiter, s.participants(s.Timeout), table, region, left.skipped...)
	if errors.Is(err, place.ErrDefinitionsNotTaken) { // A promotion would fail too, and only a repair overwrites an opening.
		return errors.Join(&coveredError{"its conflicting account definitions are repaired"}, err)
	}
	return err
}

// isIntact reports whether a region still has everything from before it left. A database that is not checked may be empty or old.
func (s deployment) isIntact(ctx context.Context, region string, member survival.Member) (bool, error) {
	if !member.Covered {
		return false, nil
	}
	ctx, cancel := s.within(ctx)
	defer cancel()
	all, databasesErr := s.databasesToFill(ctx)
	checked, err := participantstore.CheckedSites(ctx, s.Arbiter)
	if err := errors.Join(databasesErr, err); err != nil {
		return false, err
	}
	return !slices.ContainsFunc(all, func(p registry.Participant) bool {
		return p.EffectivePlacement() == registry.Replicated && !checked[participantstore.Site{Region: region, Database: p.Name}]
	}), nil
}
