package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"math"
	"slices"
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
	return a.checksAlways(call.Op) || a.Closed || call.Rerun || call.BegunMillis < a.compactedUntil, nil
}

// isProvenOld reports whether a call's transaction is known to have begun before a compaction's cutoff. loadCompaction must precede it.
func (b *batch) isProvenOld(call *barrier.Call) bool {
	return call.BegunMillis > 0 && b.compactedUntil != unknownCutoff && call.BegunMillis < b.compactedUntil
}

// isOnlyRerun reports whether Lockstep-Rerun is the only reason to suspect a call. Every payment may have it for a whole outage.
func (a *account) isOnlyRerun(call *barrier.Call) bool {
	if !call.Rerun || a.Closed || a.checksAlways(call.Op) {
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

// requireFirstHold fails the posting of a hold that a try has made while the outcome of its compacted branch was lost.
//
// An outcome names no account or amount, so the hold may be a repeat, or another request under the same gid.
// Posting the former would move its money twice. Releasing the latter would let its other branches post alone.
func (a *account) requireFirstHold(ctx context.Context, call *barrier.Call, want entry) error {
	if a.Folds == 0 {
		return nil
	}
	isSuspect, err := a.mayBeCompacted(ctx, call, want)
	if err != nil || !isSuspect && !isMarkedAsRepeat(call) {
		return err
	}
	switch isCompacted, err := a.isAnyCompacted(ctx, want.key()); {
	case err != nil:
		return err
	case !isCompacted:
		return a.requireNotCompacted(ctx, call, want)
	}
	switch isRecovering, err := a.store.barrier.Recovering(ctx, a.tx); {
	case err != nil:
		return databaseError{err}
	case isRecovering: // The outcome was copied ahead of the state; see foldCopiedOutcomes.
		return nil
	}
	return a.unproven(fmt.Errorf("%w: branch %s of %s was posted and compacted, possibly for another request. Account %q keeps its hold and takes no tries; "+
		"check the other branches, and then run `lockstep tx end --void`", barrier.ErrContradiction, want.Branch, want.Gid, a.id), nil)
}

// isAnyCompacted reports whether one of the branches has the outcome of a compacted posting.
// One read serves all calls of the batch, because a compaction needs the locks of their accounts.
func (b *batch) isAnyCompacted(ctx context.Context, keys ...barrier.BranchKey) (bool, error) {
	if slices.ContainsFunc(keys, func(k barrier.BranchKey) bool { _, isKnown := b.compacted[k]; return !isKnown }) {
		all := slices.AppendSeq(slices.Clone(keys), maps.Keys(b.entries))
		outcomes, err := b.store.outcomesOf(ctx, b.tx, all)
		if err != nil {
			return false, databaseError{err}
		}
		b.compacted = make(map[barrier.BranchKey]bool, len(all))
		for _, k := range all {
			b.compacted[k] = outcomes[outcome.Key(k)].Folded == outcome.FoldedPosted
		}
	}
	return slices.ContainsFunc(keys, func(k barrier.BranchKey) bool { return b.compacted[k] }), nil
}

// holdsCompactedBranch reports whether the account has a hold that requireFirstHold refuses.
func (a *account) holdsCompactedBranch(ctx context.Context) (bool, error) {
	if a.Folds == 0 || a.Pending == 0 {
		return false, nil
	}
	var held []barrier.BranchKey
	if err := a.eachEntry(ctx, pending, func(e entry) { held = append(held, e.key()) }); err != nil {
		return false, err
	}
	return a.isAnyCompacted(ctx, held...)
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
