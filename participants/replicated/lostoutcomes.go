package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
)

// This file keeps a compacted branch from posting again after its outcome row was deleted.
//
// The account's record cannot show that loss, because the branch is a part of Folded. The tally of the row's group does; see
// outcometally.go. Counting a group is slow, so it is done only for a transaction that is old enough to be compacted.
// An older coordinator names no age, and a second run names its own, so those are checked too. They share counts; see groupcount.go.

const (
	// compactedUntilID names the row of lockstep_checkpoint that has the latest cutoff of a compaction.
	compactedUntilID = "compacted until"
	// clockMargin allows for the difference between this machine's clock and the coordinators'.
	clockMargin = time.Minute
	// unknownCutoff means that only an older release has compacted entries.
	unknownCutoff = math.MaxInt64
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

// loadCompaction reads compactedUntil and groups, once for each batch.
func (b *batch) loadCompaction(ctx context.Context) error {
	if b.groups != nil {
		return nil
	}
	rows, err := b.store.readTallyRows(ctx, b.tx, compactionIDs())
	if err != nil {
		return databaseError{err}
	}
	b.groups, b.compactedUntil = rows, unknownCutoff
	if row, isStored := rows[compactedUntilID]; isStored {
		b.compactedUntil = row.sum + clockMargin.Milliseconds()
	}
	return nil
}

// compactionIDs has only the groups that a hashID can be in.
func compactionIDs() []string {
	ids := []string{compactedUntilID}
	for _, first := range []byte("-0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz") {
		ids = append(ids, tallyID(first))
	}
	return ids
}

func isMarkedAsRepeat(call *barrier.Call) bool { return call.Repair || call.Resent || call.Restore }

// mayBeCompacted reports whether a call may repeat a branch that this account has compacted.
func (a *account) mayBeCompacted(ctx context.Context, call *barrier.Call, e entry) (bool, error) {
	if a.Folds == 0 || a.store.history == nil || !e.mayRepeat && !isMarkedAsRepeat(call) {
		return false, nil
	}
	if err := a.loadCompaction(ctx); err != nil {
		return false, err
	}
	return a.Closed || call.Rerun || call.BegunMillis < a.compactedUntil, nil
}

// isProvenOld reports whether a call's transaction is known to have begun before a compaction's cutoff. loadCompaction must precede it.
func (b *batch) isProvenOld(call *barrier.Call) bool {
	return call.BegunMillis > 0 && b.compactedUntil != unknownCutoff && call.BegunMillis < b.compactedUntil
}

// isOnlyRerun reports whether Lockstep-Rerun is the only reason to suspect a call. Every payment may have it for a whole outage.
func (a *account) isOnlyRerun(call *barrier.Call) bool {
	if !call.Rerun || a.Closed {
		return false
	}
	if isMarkedAsRepeat(call) {
		return call.BegunMillis >= a.compactedUntil
	}
	return !a.isProvenOld(call)
}

// requireNotCompacted fails a call that has found no outcome, and may repeat a branch whose outcome is lost.
func (a *account) requireNotCompacted(ctx context.Context, call *barrier.Call, e entry) error {
	if isSuspect, err := a.mayBeCompacted(ctx, call, e); err != nil || !isSuspect {
		return err
	}
	if isLost, err := a.mayHaveLostOutcome(ctx, call, e); err != nil || !isLost {
		return err
	}
	s, id := a.store, a.store.hashID(e.Gid)
	cause := fmt.Errorf("branch %s of %s may be posted and compacted at account %q; restore the rows of lockstep_outcome whose id starts with %q. That table %w",
		e.Branch, e.Gid, a.id, id[:1], errDamaged)
	return a.unproven(cause, func(ctx context.Context, tx *sql.Tx) error {
		return s.addTallies(ctx, tx, tallies{lostGroupID(id[0]): {}})
	})
}

// releaseIfCompacted releases a hold in place of posting want, if a try has made it while the branch's outcome was lost.
//
// The replicas skip the branch too. An outcome names no account or amount to compare, so the release is logged.
// A transaction that may be younger than the compacted one fails instead: its other branches may post, and it must stay listed.
func (a *account) releaseIfCompacted(ctx context.Context, call *barrier.Call, hold, want entry) (released bool, _ error) {
	if a.Folds == 0 {
		return false, nil
	}
	isSuspect, err := a.mayBeCompacted(ctx, call, want)
	if err != nil || !isSuspect && !isMarkedAsRepeat(call) {
		return false, err
	}
	outcomes, err := a.store.outcomesOf(ctx, a.tx, []barrier.BranchKey{want.key()})
	if err != nil {
		return false, databaseError{err}
	}
	if outcomes[outcome.Key(want.key())].Folded != outcome.FoldedPosted {
		return false, a.requireNotCompacted(ctx, call, want)
	}
	switch isRecovering, err := a.store.barrier.Recovering(ctx, a.tx); {
	case err != nil:
		return false, databaseError{err}
	case isRecovering: // The outcome was copied ahead of the state; see foldCopiedOutcomes.
		return false, nil
	case !a.isProvenOld(call):
		return false, fmt.Errorf("%w: branch %s of %s was posted and compacted, possibly for another request; its hold stays, so check the other branches",
			barrier.ErrContradiction, want.Branch, want.Gid)
	}
	if err := a.verifyEntries(ctx, pending); err != nil {
		return false, err
	}
	if err := a.move(hold, absent); err != nil {
		return false, err
	}
	if err := a.writeEntries(ctx); err != nil {
		return false, databaseError{err}
	}
	slog.Warn("releasing a hold whose branch was already posted and compacted; if its client has reused the gid for another request, check the other branches",
		"gid", want.Gid, "branch", want.Branch)
	a.entries[want.key()] = entry{Gid: want.Gid, Branch: want.Branch, State: posted, folded: true}
	return true, nil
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
		if count, err := a.store.countGroup(ctx, a.tx, byte(first), nil); err != nil || count.isDamaged {
			return true, err
		}
	}
	return false, nil
}
