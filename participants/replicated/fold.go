package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
)

// This file folds ended entries into their account's checkpoint.
//
// A missing entry would mean a lost posting, which a repair or a late apply posts again. Folding therefore does all of this in
// one transaction, under the account's lock:
//  1. It adds the entry to the record's Folded. The record's states do not change, and Posted equals Folded plus the remaining entries.
//  2. It stores how the branch ended in lockstep_outcome, permanently. A call that finds no entry reads that next, so a folded
//     branch never reserves or posts again. This holds whenever the entry is folded, so no clock affects it.
//  3. It repeats Folded in lockstep_checkpoint. If the record is lost, that proves which postings another region must have to
//     supply the state, and that the account is not new.

// hashID returns the id of an account's checkpoint or of a gid's outcome.
func (s *store) hashID(name string) string { return outcome.ID(s.name, name) }

// byHashID maps the hashID of each name to that name.
func (s *store) byHashID(names []string) map[string]string {
	found := make(map[string]string, len(names))
	for _, name := range names {
		found[s.hashID(name)] = name
	}
	return found
}

// fold folds an undamaged entry that is posted or voided. The batch's write stores the change.
func (a *account) fold(e entry) {
	if e.State == posted {
		a.Folded += e.fingerprint()
		a.Folds++
		a.changed = true
	}
	a.folding = append(a.folding, e)
}

func (b *batch) writeFolded(ctx context.Context) error {
	if len(b.folding) == 0 {
		return nil
	}
	keys, early := make([][]any, len(b.folding)), map[barrier.BranchKey]string{}
	for i, e := range b.folding {
		keys[i] = []any{b.store.name, e.Gid, e.Branch}
		if !b.expired { // Its transaction may still be repeated or recovered, which needs the barrier's rows.
			early[e.key()] = e.Account
		}
	}
	if err := b.store.barrier.RestoreReplaced(ctx, b.tx, early); err != nil {
		return err
	}
	if n, err := b.store.entryTable.Delete(ctx, b.tx, b.store.entryTable.Columns[:3], keys); err != nil {
		return err
	} else if n != len(keys) {
		return fmt.Errorf("only %d of %d entries were left to compact", n, len(keys))
	}
	return b.store.writeOutcomes(ctx, b.tx, b.folding)
}

func (s *store) writeOutcomes(ctx context.Context, tx *sql.Tx, ended []entry) error {
	lines := map[string]string{}
	for _, e := range ended {
		mark := outcome.FoldedVoided
		if e.State == posted {
			mark = outcome.FoldedPosted
		}
		lines[s.hashID(e.Gid)] += mark.Line(e.Branch)
	}
	if err := s.appendOutcomes(ctx, tx, lines); err != nil {
		return err
	}
	return s.tallyOutcomes(ctx, tx, lines)
}

// appendOutcomes takes the lines by their gid's hashID.
func (s *store) appendOutcomes(ctx context.Context, tx *sql.Tx, lines map[string]string) error {
	var rows [][]any
	for _, id := range slices.Sorted(maps.Keys(lines)) {
		rows = append(rows, []any{id, lines[id]})
	}
	return s.history.outcomes.Merge(ctx, tx, rows, func(stored, given string) string {
		// An altered line that has lost its end must not take the new one with it.
		separator := "CASE WHEN " + stored + " LIKE '%\n' THEN '' ELSE '\n' END"
		if s.records.MySQL {
			return "concat(" + stored + ", " + separator + ", " + given + ")"
		}
		return stored + " || " + separator + " || " + given
	})
}

// addOutcomes adds a folded entry for each key that has an outcome and no entry. The entries must have been read first.
func (s *store) addOutcomes(ctx context.Context, q querier, keys []barrier.BranchKey, found map[barrier.BranchKey]entry) error {
	missing := slices.DeleteFunc(slices.Clone(keys), func(k barrier.BranchKey) bool {
		_, ok := found[k]
		return ok
	})
	outcomes, err := s.outcomesOf(ctx, q, missing)
	addFolded(found, outcomes)
	return err
}

// outcomesOf returns the outcomes of the keys' transactions.
func (s *store) outcomesOf(ctx context.Context, q querier, keys []barrier.BranchKey) (map[outcome.Key]outcome.Outcome, error) {
	if s.history == nil {
		return nil, nil
	}
	outcomes, err := outcome.Read(ctx, q, s.history.outcomes, s.name, gidsOf(keys))
	for _, o := range outcomes {
		if o.Posted != "" { // Its writer has marked the database.
			s.replacing.Store(true)
			break
		}
	}
	return outcomes, err
}

func addFolded(found map[barrier.BranchKey]entry, outcomes map[outcome.Key]outcome.Outcome) {
	for k, o := range outcomes {
		e := entry{Gid: k.Gid, Branch: k.Branch, State: posted, folded: true}
		if o.Folded == outcome.FoldedVoided {
			e.State = voided
		}
		if _, stored := found[e.key()]; !stored && o.Folded != "" {
			found[e.key()] = e
		}
	}
}

// checkpoint is a row of lockstep_checkpoint.
type checkpoint struct {
	folded, folds int64
	damaged       bool
}

func (r record) checkpoint() checkpoint { return checkpoint{folded: r.Folded, folds: r.Folds} }

// readCheckpoints leaves out the accounts that have none.
func (s *store) readCheckpoints(ctx context.Context, q querier, ids []string) (map[string]checkpoint, error) {
	if s.history == nil {
		return nil, nil
	}
	accounts, found := s.byHashID(ids), map[string]checkpoint{}
	query := "SELECT id, folded, folds, checksum FROM lockstep_checkpoint WHERE id " + bulk.Keys
	err := bulk.Select(ctx, q, s.history.checkpoints, query, nil, slices.Sorted(maps.Keys(accounts)), func(rows *sql.Rows) error {
		var id string
		var c checkpoint
		var checksum int64
		err := rows.Scan(&id, &c.folded, &c.folds, &checksum)
		if c.damaged = checksum != digest(id, c.folded, c.folds); c != (checkpoint{}) {
			found[accounts[id]] = c
		}
		return err
	})
	if err != nil {
		return nil, databaseError{fmt.Errorf("read the checkpoints of %d accounts: %w", len(ids), err)}
	}
	return found, nil
}

func (s *store) writeCheckpoints(ctx context.Context, tx *sql.Tx, checkpoints map[string]checkpoint) error {
	if len(checkpoints) == 0 {
		return nil
	}
	var rows [][]any
	for _, account := range slices.Sorted(maps.Keys(checkpoints)) {
		id, c := s.hashID(account), checkpoints[account]
		rows = append(rows, []any{id, c.folded, c.folds, digest(id, c.folded, c.folds)})
	}
	return s.history.checkpoints.Upsert(ctx, tx, rows)
}
