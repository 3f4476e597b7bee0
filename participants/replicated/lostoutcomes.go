package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file keeps a compacted branch from posting again after its outcome row was deleted.
//
// The account's record cannot show that loss, because the branch is a part of Folded. The tally of the row's group does; see
// outcometally.go. Counting a group is slow, so it is done only for a transaction that is old enough to be compacted.

const (
	// compactedUntilID names the row of lockstep_checkpoint that has the latest cutoff of a compaction.
	compactedUntilID = "compacted until"
	// clockMargin allows for the difference between this machine's clock and the coordinators'.
	clockMargin = time.Minute
)

// lostGroupID names a row of lockstep_checkpoint that exists once a call has found the group damaged.
func lostGroupID(first byte) string { return fmt.Sprintf("lost outcomes %02x", first) }

// raiseCompactedUntil must precede the folding of entries by age.
func (s *store) raiseCompactedUntil(ctx context.Context, millis int64) error {
	err := s.barrier.Fenced(ctx, nil, nil, func(ctx context.Context, tx *sql.Tx) error {
		return s.history.checkpoints.Merge(ctx, tx, [][]any{{compactedUntilID, millis, int64(0), int64(0)}}, func(stored, given string) string {
			return fmt.Sprintf("CASE WHEN %[1]s > %[2]s THEN %[1]s ELSE %[2]s END", stored, given)
		})
	})
	if err != nil {
		return fmt.Errorf("store the cutoff of the compaction: %w", err)
	}
	return nil
}

// readCompactedUntil returns a time before which every compacted transaction began, unless its account is closed.
func (s *store) readCompactedUntil(ctx context.Context, tx *sql.Tx) (int64, error) {
	rows, err := s.readTallyRows(ctx, tx, []string{compactedUntilID})
	if row, isStored := rows[compactedUntilID]; isStored {
		return row.sum + clockMargin.Milliseconds(), err
	}
	return math.MaxInt64, err // An older release has compacted the account.
}

// requireNotCompacted fails a call that has found no row, and may repeat a branch whose outcome is lost.
func (a *account) requireNotCompacted(ctx context.Context, call *barrier.Call, e entry) (err error) {
	s := a.store
	if a.Folds == 0 || s.history == nil || !call.Repair && !call.Resent && !call.Restore {
		return nil
	}
	if a.compactedUntil == 0 {
		if a.compactedUntil, err = s.readCompactedUntil(ctx, a.tx); err != nil {
			return databaseError{err}
		}
	}
	if call.BegunMillis >= a.compactedUntil && !a.Closed {
		return nil
	}
	id := s.hashID(e.Gid)
	if isDamaged, err := s.isGroupDamaged(ctx, a.tx, id[0]); err != nil || !isDamaged {
		return err
	}
	cause := fmt.Errorf("branch %s of %s may be posted and compacted at account %q; restore the rows of lockstep_outcome whose id starts with %q. That table %w",
		e.Branch, e.Gid, a.id, id[:1], errDamaged)
	return a.unproven(cause, func(ctx context.Context, tx *sql.Tx) error {
		return s.addTallies(ctx, tx, tallies{lostGroupID(id[0]): {}})
	})
}

// isGroupDamaged needs no snapshot: it reads the tally first, and lines are only added.
func (s *store) isGroupDamaged(ctx context.Context, tx *sql.Tx, first byte) (bool, error) {
	group, found := tallyID(first), tallies{}
	counted, err := s.readTallyRows(ctx, tx, []string{group})
	if err == nil && counted[group].lines > 0 {
		err = s.countOutcomes(ctx, tx, string(rune(first)), found)
	}
	if err != nil {
		return false, databaseError{fmt.Errorf("check lockstep_outcome: %w", err)}
	}
	have, want := found[group], counted[group]
	return have.lines < want.lines || have.lines == want.lines && have.sum != want.sum, nil
}

// mayLackOutcomes reports whether the account has compacted postings, and a group that a call has found damaged is still so.
func (a *account) mayLackOutcomes(ctx context.Context) (bool, error) {
	if a.Folds == 0 || a.store.history == nil {
		return false, nil
	}
	ids := idsOfGroups(lostGroupID)
	noted, err := a.store.readTallyRows(ctx, a.tx, ids)
	if err != nil {
		return true, databaseError{err}
	}
	for first, id := range ids {
		if _, wasDamaged := noted[id]; !wasDamaged {
			continue
		}
		if isDamaged, err := a.store.isGroupDamaged(ctx, a.tx, byte(first)); err != nil || isDamaged {
			return true, err
		}
	}
	return false, nil
}
