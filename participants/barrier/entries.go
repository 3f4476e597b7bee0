package barrier

import (
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file reads the rows that package replicated has replaced, as if they were stored. replace.go deletes them.
//
// A branch's rows move between the barrier's tables and the replacement within one transaction: there when it is posted, and back
// if its entry is compacted early. A reader without a snapshot sees them in at least one place, because it looks where they come from first.

// entries are the tables of package replicated, and the participant whose rows in them belong to this barrier.
type entries struct {
	table, outcomes *bulk.Table
	participant     string
	isReplacing     func() bool
}

// UseEntries is for package replicated, which calls it before any branch is served.
// The barrier then includes the rows that a participant's entries and outcomes replace in all that it reports.
// isReplacing reports whether the participant is known to replace rows.
func (b *Barrier) UseEntries(participant string, isReplacing func() bool) {
	d := b.touched.Dialect
	b.entries = &entries{&bulk.Table{Dialect: d, Name: "lockstep_entry"}, &bulk.Table{Dialect: d, Name: "lockstep_outcome"}, participant, isReplacing}
}

// own is the condition for the participant's entries. The subquery keeps PostgreSQL's planner from choosing an index by that column alone.
func (e *entries) own(placeholder string) string {
	if e.table.PostgreSQL {
		placeholder = "(SELECT " + placeholder + "::text)"
	}
	return "e.participant = " + placeholder
}

// entryHead is what an entry says about its branch's rows.
type entryHead struct {
	account  string
	hold     outcome.Hold
	isPosted bool
}

func (b *Barrier) entryHeads(ctx context.Context, q bulk.Querier, gids []string) (map[BranchKey]entryHead, error) {
	if b.entries == nil {
		return nil, nil
	}
	found := map[BranchKey]entryHead{}
	query := "SELECT gid, branch_id, account, state, substr(payload, 1, 1) FROM lockstep_entry e WHERE " + b.entries.own("?") + " AND gid " + bulk.Keys
	err := bulk.Select(ctx, q, b.entries.table, query, []any{b.entries.participant}, gids, func(rows *sql.Rows) error {
		var k BranchKey
		var head entryHead
		var state, start string
		err := rows.Scan(&k.Gid, &k.Branch, &head.account, &state, &start)
		head.isPosted = state == "posted"
		head.hold, _ = outcome.CutHold(start)
		found[k] = head
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the entries of %d transactions: %w", len(gids), err)
	}
	return found, nil
}

// branchesOfSlot lists the holds of a slot's accounts, and their postings if those may have no rows.
//
// A release must have every hold. If it lacks a posting, replication delivers that, and the adoption blocks the account until then.
func (b *Barrier) branchesOfSlot(ctx context.Context, tx *sql.Tx, slot int) (keys []BranchKey, _ error) {
	if b.entries == nil {
		return nil, nil
	}
	add := func(rows *sql.Rows) error {
		var k BranchKey
		var account string
		err := rows.Scan(&k.Gid, &k.Branch, &account)
		if SlotOf(account) == slot {
			keys = append(keys, k)
		}
		return err
	}
	const columns = "SELECT e.gid, e.branch_id, e.account FROM "
	own := " WHERE " + b.entries.own(b.dialect.arg(1))
	err := sqlrows.Each(ctx, tx, columns+"lockstep_entry e"+own+" AND e.state = 'pending' ORDER BY e.changed_ms", []any{b.entries.participant}, add)
	if err == nil && b.entries.isReplacing() {
		query := columns + "lockstep_account a JOIN lockstep_entry e ON e.participant = a.participant AND e.account = a.id" + own + " AND a.slot = " + b.dialect.arg(2) + " AND e.state = 'posted'"
		err = sqlrows.Each(ctx, tx, query, []any{b.entries.participant, slot}, add)
	}
	if err != nil {
		return nil, fmt.Errorf("read the entries of slot %d: %w", slot, err)
	}
	return keys, nil
}

// outcomes has the branches of some transactions.
type outcomes map[outcome.Key]outcome.Outcome

func (all outcomes) of(k BranchKey) outcome.Outcome { return all[outcome.Key(k)] }

func (b *Barrier) outcomesOf(ctx context.Context, q bulk.Querier, gids []string) (outcomes, error) {
	if b.entries == nil {
		return nil, nil
	}
	return outcome.Read(ctx, q, b.entries.outcomes, b.entries.participant, gids)
}

// replacedRows returns the rows for which a mark stands.
func replacedRows(k BranchKey, m outcome.Mark) []Row {
	row := func(op string) Row {
		return Row{TransType: "tcc", Gid: k.Gid, BranchID: k.Branch, Op: op, BarrierID: firstBarrierID, Reason: op}
	}
	if m == outcome.Applied {
		return []Row{row(OpConfirm)}
	}
	return []Row{row(OpTry), row(OpConfirm)}
}

func (b *Barrier) storedRows(ctx context.Context, q bulk.Querier, gids []string) (found []Row, _ error) {
	err := bulk.Select(ctx, q, b.rows(), "SELECT "+rowColumns+" FROM "+b.Table()+" WHERE gid "+bulk.Keys, nil, gids, func(rows *sql.Rows) error {
		var r Row
		err := rows.Scan(r.fields()...)
		found = append(found, r)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the barrier rows of %d transactions: %w", len(gids), err)
	}
	return found, nil
}

// rowsOfGids returns the stored and the replaced rows of some transactions, and their outcomes.
func (b *Barrier) rowsOfGids(ctx context.Context, q bulk.Querier, gids []string) ([]Row, outcomes, error) {
	rows, err := b.storedRows(ctx, q, gids)
	if err != nil {
		return nil, nil, err
	}
	ended, err := b.outcomesOf(ctx, q, gids)
	if err != nil || len(ended) == 0 {
		return rows, nil, err
	}
	var compacted []BranchKey
	for _, k := range slices.SortedFunc(maps.Keys(ended), func(x, y outcome.Key) int { return compareBranches(BranchKey(x), BranchKey(y)) }) {
		if o := ended[k]; o.ReplacesRows() {
			rows = append(rows, replacedRows(BranchKey(k), o.Posted)...)
		} else if o.Posted != "" {
			compacted = append(compacted, BranchKey(k))
		}
	}
	// A recovery copies the outcomes of compacted branches. Their rows stay replaced until the entries here are compacted too.
	heads, err := b.entryHeads(ctx, q, distinctGids(compacted))
	if err != nil {
		return nil, nil, err
	}
	for _, k := range compacted {
		if heads[k].isPosted {
			rows = append(rows, replacedRows(k, ended.of(k).Posted)...)
		}
	}
	movedBack, err := b.storedRows(ctx, q, distinctGids(compacted))
	return distinctRows(append(rows, movedBack...)), ended, err
}

// distinctRows keeps the first row with each unique key.
func distinctRows(rows []Row) []Row {
	seen := make(map[[4]string]bool, len(rows))
	return slices.DeleteFunc(rows, func(r Row) bool {
		k := [4]string{r.Gid, r.BranchID, r.Op, r.BarrierID}
		again := seen[k]
		seen[k] = true
		return again
	})
}

// rowsOfBranches returns the stored and the replaced rows of some branches.
func (b *Barrier) rowsOfBranches(ctx context.Context, q bulk.Querier, keys []BranchKey) ([]Row, error) {
	wanted := make(map[BranchKey]bool, len(keys))
	for _, k := range keys {
		wanted[k] = true
	}
	rows, _, err := b.rowsOfGids(ctx, q, distinctGids(keys))
	return slices.DeleteFunc(rows, func(r Row) bool { return !wanted[r.Key()] }), err
}

// opsOf is Ops for any querier.
func (b *Barrier) opsOf(ctx context.Context, q bulk.Querier, keys []BranchKey) (map[BranchKey]map[string]string, error) {
	rows, _, err := b.rowsOfGids(ctx, q, distinctGids(keys))
	if err != nil {
		return nil, err
	}
	ops := make(map[BranchKey]map[string]string, len(keys))
	for _, k := range keys {
		ops[k] = map[string]string{}
	}
	for _, r := range rows {
		if own, wanted := ops[r.Key()]; wanted && r.BarrierID == firstBarrierID {
			own[r.Op] = r.Reason
		}
	}
	return ops, nil
}

// Confirmed returns the ids of a transaction's branches that have a confirm here.
func (b *Barrier) Confirmed(ctx context.Context, gid string) (ids []string, _ error) {
	rows, _, err := b.rowsOfGids(ctx, Reading(b.db), distinctGids([]BranchKey{{Gid: gid}}))
	for _, r := range rows {
		if k := r.Key(); k.Gid == gid && r.Op == OpConfirm && r.Reason == OpConfirm {
			ids = append(ids, k.Branch)
		}
	}
	return ids, err
}

// arePosted reports which branches have a confirm, or a posted entry that has lost its outcome.
func (b *Barrier) arePosted(ctx context.Context, tx *sql.Tx, keys []BranchKey) (map[BranchKey]bool, error) {
	heads, err := b.entryHeads(ctx, tx, distinctGids(keys))
	if err != nil {
		return nil, err
	}
	ops, err := b.opsOf(ctx, tx, keys)
	posted := make(map[BranchKey]bool, len(keys))
	for _, k := range keys {
		posted[k] = heads[k].isPosted || ops[k][OpConfirm] != ""
	}
	return posted, err
}

// withoutReplaced leaves out the try and confirm rows of the branches whose outcomes replace them.
func (b *Barrier) withoutReplaced(ctx context.Context, tx *sql.Tx, rows []Row) ([]Row, error) {
	keys := make([]BranchKey, len(rows))
	for i, r := range rows {
		keys[i] = r.Key()
	}
	ended, err := b.outcomesOf(ctx, tx, distinctGids(keys))
	if err != nil || len(ended) == 0 {
		return rows, err
	}
	return slices.DeleteFunc(slices.Clone(rows), func(r Row) bool {
		return ended.of(r.Key()).ReplacesRows() && r.BarrierID == firstBarrierID && r.Reason == r.Op && (r.Op == OpTry || r.Op == OpConfirm)
	}), nil
}

// withoutEntries leaves out the branches whose slot a marked hold or an outcome gives, so that they need no row in lockstep_touched.
// A hold that is cancelled or released gets that row, so the caller must look for it afterwards.
func (b *Barrier) withoutEntries(ctx context.Context, keys []BranchKey) ([]BranchKey, error) {
	heads, err := b.entryHeads(ctx, Reading(b.db), distinctGids(keys))
	if err != nil {
		return nil, err
	}
	keys = slices.DeleteFunc(slices.Clone(keys), func(k BranchKey) bool { return heads[k].hold != outcome.Unmarked })
	ended, err := b.outcomesOf(ctx, Reading(b.db), distinctGids(keys))
	return slices.DeleteFunc(keys, func(k BranchKey) bool { return ended.of(k).ReplacesRows() }), err
}
