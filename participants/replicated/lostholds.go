package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file keeps a cancel from succeeding while its hold stays, because the barrier has run nothing.
//
// If the try's row was deleted, the barrier takes the cancel for one that came before its try. If a client has routed the branch by
// another account, a handover of that account's slot can bring a cancel's row, and the cancel looks like a repeat. The account's record
// still has the hold. The cancel's row is committed by then, so no confirm can end that hold, and every repeat checks again.

// ReleaseLostHold serves package branch. It locks the account only if there is something to release.
// name is empty for a cancel by name, which has no payload.
func (s *store) ReleaseLostHold(ctx context.Context, name string, k barrier.BranchKey, payload []byte) error {
	want, err := s.cancelledEntry(name, k, payload)
	if err != nil {
		return err
	}
	switch found, err := s.readAnswered(ctx, k, want.Account); {
	case err != nil:
		return err
	case found.stored.State == pending && !found.stored.damaged: // It may be of another account than the payload's.
		return s.releaseRemainingHold(ctx, found.stored)
	case found.hasLostHolds:
		return s.releaseRemainingHold(ctx, want)
	}
	return nil
}

func (s *store) releaseRemainingHold(ctx context.Context, want entry) error {
	var hold entry
	err := s.inSnapshot(ctx, func(tx *sql.Tx) error {
		records, err := s.readRecords(ctx, tx, []string{want.Account}, "")
		if stored := records[want.Account]; err == nil && stored.err == nil { // An unusable record is rebuilt from the entries.
			hold, err = s.detached(tx, want.Account, stored.record).remainingHold(ctx, want)
		}
		return err
	})
	if err != nil || hold.State != pending {
		return err
	}
	return s.barrier.Fenced(ctx, nil, nil, func(ctx context.Context, tx *sql.Tx) error {
		return s.update(ctx, tx, want.Account, func(a *account) error {
			ops, err := s.barrier.OpsIn(ctx, tx, want.key())
			if err != nil || ops[barrier.OpCancel] == "" { // A settlement has reopened the branch.
				return err
			}
			hold, err := a.remainingHold(ctx, want)
			if err != nil || hold.State != pending {
				return err
			}
			return a.move(hold, voided)
		})
	})
}

// cancelledEntry is empty if the cancel describes no possible hold.
func (s *store) cancelledEntry(name string, k barrier.BranchKey, payload []byte) (entry, error) {
	if name == "" {
		return entry{}, nil
	}
	want, err := s.wantedEntry(name, k, payload)
	if errors.Is(err, barrier.ErrInvalid) { // No try has accepted this payload.
		return entry{}, nil
	}
	return want, err
}

// remainingHold returns a pending entry if the account holds a branch, and fails if that cannot be decided.
func (a *account) remainingHold(ctx context.Context, want entry) (entry, error) {
	if a.Pending == 0 {
		return entry{}, nil
	}
	stored, err := a.store.entries(ctx, a.tx, []barrier.BranchKey{want.key()})
	if err != nil {
		return entry{}, fmt.Errorf("read the entry of branch %s of %s: %w", want.Branch, want.Gid, err)
	}
	a.entries[want.key()] = stored[want.key()]
	hold, err := a.find(ctx, want)
	switch {
	case err != nil, hold.Account != a.id:
		return entry{}, err
	case hold.State == absent:
		return entry{}, a.requireHoldsIntact(ctx)
	}
	return hold, nil
}

// requireHoldsIntact fails a cancel that has found no hold, if the account has lost some. The record does not say how many, so
// this branch's may be among them.
func (a *account) requireHoldsIntact(ctx context.Context) error {
	if a.Pending == 0 || a.holdsIntact {
		return nil
	}
	return a.verifyEntries(ctx, pending)
}
