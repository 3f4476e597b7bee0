package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
)

// This file stops an account that cannot tell whether it has posted a branch, lists it, and lets it resume.

// unproven returns an error that also makes the account unverified. note may store why, in the same transaction.
func (a *account) unproven(cause error, note func(context.Context, *sql.Tx) error) error {
	s, id := a.store, a.id
	stop := func(ctx context.Context, tx *sql.Tx) error {
		err := s.update(ctx, tx, id, func(locked *account) error {
			locked.Unverified = true
			return nil
		})
		if err == nil && note != nil {
			err = note(ctx, tx)
		}
		if err != nil {
			return fmt.Errorf("stop account %q: %w", id, err)
		}
		return nil
	}
	return wholebatch.UnprovenError{Cause: cause, StopAccount: func(ctx context.Context) error { return s.barrier.Fenced(ctx, nil, nil, stop) }}
}

// reverify lets an unverified account resume if nothing of it is lost or in doubt any more.
func (a *account) reverify(ctx context.Context) error {
	if !a.Unverified {
		return nil
	}
	gap, err := a.gap(ctx, posted)
	if err != nil || gap != 0 {
		return err
	}
	if isInDoubt, err := a.holdsCompactedBranch(ctx); err != nil || isInDoubt {
		return err
	}
	a.Unverified, err = a.mayLackOutcomes(ctx)
	return err
}

// VisitUnverified serves package branch. It visits the posted branches whose accounts are unverified.
func (s *store) VisitUnverified(ctx context.Context, keys []barrier.BranchKey, visit func(index int)) (err error) {
	tx, err := s.dialect.BeginRead(ctx, s.barrier.DB())
	if err != nil {
		return fmt.Errorf("begin to read the accounts of %d branches: %w", len(keys), err)
	}
	defer func() { err = errors.Join(err, tx.Rollback()) }()
	accountOf := map[barrier.BranchKey]string{}
	err = s.readEntries(ctx, tx, keys, func(e entry) {
		if e.State == posted && !e.damaged {
			accountOf[e.key()] = e.Account
		}
	})
	if err != nil {
		return fmt.Errorf("read the entries of %d branches: %w", len(keys), err)
	}
	records, err := s.readRecords(ctx, tx, slices.Compact(slices.Sorted(maps.Values(accountOf))), "")
	if err != nil {
		return err
	}
	unverified := map[string]bool{}
	for id, stored := range records {
		if unverified[id], err = s.isUnverified(ctx, tx, id, stored); err != nil {
			return err
		}
	}
	for i, k := range keys {
		if id, isPosted := accountOf[k]; isPosted && unverified[id] {
			visit(i)
		}
	}
	return nil
}

// isUnverified checks the entries again, because an operator may have restored them.
func (s *store) isUnverified(ctx context.Context, tx *sql.Tx, id string, stored storedRecord) (bool, error) {
	if stored.err != nil || !stored.Unverified {
		return false, nil
	}
	a := s.detached(tx, id, stored.record)
	err := a.reverify(ctx)
	return a.Unverified, err
}
