package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/participants/internal/repeat"
)

// This file reads the facts that show whether a compacted branch has lost its outcome row.
//
// The account's record cannot show that loss, because the branch is a part of Folded. The tally of the row's group does; see
// outcometally.go and groupcount.go.

// compactedUntilID names the row of lockstep_checkpoint that has the latest cutoff of a compaction.
const compactedUntilID = "compacted until"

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

// readCompaction returns the facts for a transaction. It reads groups once for each batch.
func (b *batch) readCompaction(ctx context.Context, gid string) (repeat.Compaction, error) {
	if b.groups == nil {
		rows, err := b.store.readTallyRows(ctx, b.tx, compactionIDs())
		if err != nil {
			return repeat.Compaction{}, databaseError{err}
		}
		b.groups = rows
	}
	cutoff, hasCutoff := b.groups[compactedUntilID]
	lines := b.groups[tallyID(b.store.hashID(gid)[0])].lines
	return repeat.Compaction{IsRead: true, Cutoff: cutoff.sum, HasCutoff: hasCutoff, GroupIsEmpty: lines == 0, GroupIsLarge: lines > b.store.limits.inCall}, nil
}

// compactionIDs has only the groups that a hashID can be in.
func compactionIDs() []string {
	ids := []string{compactedUntilID}
	for _, first := range []byte("-0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ_abcdefghijklmnopqrstuvwxyz") {
		ids = append(ids, tallyID(first))
	}
	return ids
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

// holdsCompactedBranch reports whether the account has a hold that gets repeat.StopForSecondHold.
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
