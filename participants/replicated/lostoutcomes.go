package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"math"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
)

// This file keeps a compacted branch from posting again after its outcome row was deleted.
//
// The account's record cannot show that loss, because the branch is a part of Folded. The tally of the row's group does; see
// outcometally.go. Counting a group is slow, so it is done only for a transaction that is old enough to be compacted.
// An older coordinator names no age, and a second run names its own. Every payment of an upgrade or a recovery is such a call,
// so those count only a group that is known to be damaged.

const (
	// compactedUntilID names the row of lockstep_checkpoint that has the latest cutoff of a compaction.
	compactedUntilID = "compacted until"
	// clockMargin allows for the difference between this machine's clock and the coordinators'.
	clockMargin = time.Minute
	// unknownCutoff means that only an older release has compacted entries.
	unknownCutoff = math.MaxInt64
)

// lostGroupID names a row of lockstep_checkpoint that exists once a call or a scan has found the group damaged.
// Its lines are positive until a scan finds the group intact.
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

// loadCompaction reads compactedUntil and lostGroups, once for each batch.
func (b *batch) loadCompaction(ctx context.Context) error {
	if b.lostGroups != nil {
		return nil
	}
	rows, err := b.store.readTallyRows(ctx, b.tx, compactionIDs())
	if err != nil {
		return databaseError{err}
	}
	b.lostGroups, b.compactedUntil = rows, unknownCutoff
	if row, isStored := rows[compactedUntilID]; isStored {
		b.compactedUntil = row.sum + clockMargin.Milliseconds()
	}
	return nil
}

// compactionIDs has only the groups that a hashID can be in.
func compactionIDs() []string {
	ids := []string{compactedUntilID}
	for _, first := range []byte("-0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz") {
		ids = append(ids, lostGroupID(first))
	}
	return ids
}

func isMarkedAsRepeat(call *barrier.Call) bool { return call.Repair || call.Resent || call.Restore }

// mustCountGroup reports whether a call that may be a repeat needs proof that its group is intact. loadCompaction must precede it.
func (a *account) mustCountGroup(call *barrier.Call, first byte) bool {
	isAgeKnown := call.BegunMillis > 0 && a.compactedUntil != unknownCutoff
	if a.Closed || call.BegunMillis < a.compactedUntil && (isAgeKnown || isMarkedAsRepeat(call)) {
		return true
	}
	return (call.Rerun || !isAgeKnown) && a.lostGroups[lostGroupID(first)].lines > 0
}

// requireNotCompacted fails a call that may repeat a branch whose outcome is lost.
func (a *account) requireNotCompacted(ctx context.Context, call *barrier.Call, e entry) error {
	s := a.store
	if a.Folds == 0 || s.history == nil || !e.mayRepeat && !isMarkedAsRepeat(call) {
		return nil
	}
	id := s.hashID(e.Gid)
	if err := a.loadCompaction(ctx); err != nil || !a.mustCountGroup(call, id[0]) {
		return err
	}
	if isDamaged, err := s.isGroupDamaged(ctx, a.tx, id[0]); err != nil || !isDamaged {
		return err
	}
	cause := fmt.Errorf("branch %s of %s may be posted and compacted at account %q; restore the rows of lockstep_outcome whose id starts with %q. That table %w",
		e.Branch, e.Gid, a.id, id[:1], errDamaged)
	return a.unproven(cause, func(ctx context.Context, tx *sql.Tx) error {
		return s.addTallies(ctx, tx, tallies{lostGroupID(id[0]): {lines: 1}})
	})
}

// requireHoldNotCompacted is requireNotCompacted for a hold, which a try may have made while the outcome was lost.
// That hold must not be posted after the row is restored either. Releasing it could lose a posting, because an outcome names
// no account or amount, and a recovery copies outcomes before states.
func (a *account) requireHoldNotCompacted(ctx context.Context, call *barrier.Call, e entry) error {
	if err := a.requireNotCompacted(ctx, call, e); err != nil {
		return err
	}
	if _, wasDamaged := a.lostGroups[lostGroupID(a.store.hashID(e.Gid)[0])]; !wasDamaged || a.Folds == 0 {
		return nil
	}
	outcomes, err := a.store.outcomesOf(ctx, a.tx, []barrier.BranchKey{e.key()})
	if err != nil {
		return databaseError{err}
	}
	if outcomes[outcome.Key(e.key())].Folded == outcome.FoldedPosted {
		return fmt.Errorf("branch %s of %s has a hold at account %q, but was already posted and compacted; the hold was not posted, and needs manual review",
			e.Branch, e.Gid, a.id)
	}
	return nil
}

// noteLostGroups stores which groups a scan has found damaged. noted has the rows of the scan's snapshot.
func (s *store) noteLostGroups(ctx context.Context, noted tallies, damaged map[byte]bool) error {
	var rows [][]any
	for first, id := range idsOfGroups(lostGroupID) {
		switch isDamaged, wasDamaged := damaged[byte(first)], noted[id].lines > 0; {
		case isDamaged && !wasDamaged:
			rows = append(rows, []any{id, int64(0), int64(1), int64(0)})
		case wasDamaged && !isDamaged:
			rows = append(rows, []any{id, int64(0), int64(0), int64(0)})
		}
	}
	if len(rows) == 0 {
		return nil
	}
	err := s.barrier.Fenced(ctx, nil, nil, func(ctx context.Context, tx *sql.Tx) error { return s.history.checkpoints.Upsert(ctx, tx, rows) })
	if err != nil {
		return fmt.Errorf("note that %d groups of lockstep_outcome are damaged: %w", len(damaged), err)
	}
	return nil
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

// mayLackOutcomes reports whether the account has compacted postings, and a group that was found damaged is still so.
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
