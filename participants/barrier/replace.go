package barrier

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
	"github.com/lockstep-tx/lockstep/participants/mutant"
)

// This file lets package replicated replace a branch's rows. The barrier's table then has only holds and cancels.
// A hold's entry replaces its row in lockstep_touched. A posting's entry and its line in lockstep_outcome replace all rows.
//
// A branch still takes effect once, because:
//  1. Tries and cancels write their barrier rows as in any other branch, so the unique key still orders a try and its cancel.
//  2. A confirm and a cancel still take turns: on the branch's lock, or on MySQL on the rows that they insert.
//  3. A later try or confirm finds no row, and reaches the branch's function. That reads the entry and the outcome under the
//     account's lock, changes nothing, and reports ReplacedBefore. Either of the two is enough, so one lost row posts nothing twice.
//  4. A later cancel finds no try, and would not reach the function. It reads both here instead, once its turn has come.

// firstBarrierID is the barrier_id of a handler's first call. A replicated branch makes no other.
const firstBarrierID = "01"

// ErrRowDeleted means that a repeated try has met its row while another transaction deleted it. Nothing was done.
var ErrRowDeleted = errors.New("was deleted concurrently; repeat the call")

// Replacement says which rows of a call's branch package replicated has replaced.
type Replacement int

const (
	// NotReplaced means that the branch needs all of its rows.
	NotReplaced Replacement = iota
	// SlotReplaced means that the call has written a marked hold.
	SlotReplaced
	// Replaced means that the call has posted the branch and written its outcome.
	Replaced
	// ReplacedBefore means that an earlier call has done that, and that this one has changed nothing.
	ReplacedBefore
)

// defersRow reports whether the call's row is written only after its function, and only if it is not replaced.
// A confirm can wait, because its lock excludes the other calls that could write that row. On MySQL the row is the lock.
func (b *Barrier) defersRow(call *Call) bool {
	return call.Replaceable && call.Op == OpConfirm && b.kind != MySQL
}

// findPosted adds the replaced confirm to each cancel that has found no try.
//
// On MySQL these are plain reads. Under REPEATABLE READ, a running confirm has locked the try's row or its gap. The insert of the
// tombstone has therefore waited for it, and the snapshot begins after all inserts.
func (b *Barrier) findPosted(ctx context.Context, tx *sql.Tx, members []member, f *facts) error {
	if b.entries == nil || mutant.On(mutant.CancelIgnoresOutcome) {
		return nil
	}
	var untried []BranchKey
	for i := range members {
		if f.members[i].tombstone {
			untried = append(untried, members[i].branchKey())
		}
	}
	posted, err := b.arePosted(ctx, tx, untried)
	for i := range members {
		if m := &members[i]; m.barrierID == firstBarrierID && posted[m.branchKey()] {
			f.members[i].add(m, OpConfirm, OpConfirm, false)
		}
	}
	return err
}

func (k key) branchKey() BranchKey { return BranchKey{Gid: k.gid, Branch: k.branch} }

// keepRestored follows calls that ran one after another in a transaction. A later one may have compacted the entry of an earlier one,
// whose rows are then needed again.
func (b *Barrier) keepRestored(ctx context.Context, tx *sql.Tx, calls []*Call) error {
	var replaced []BranchKey
	for _, call := range calls {
		if call.isReplaced() {
			replaced = append(replaced, BranchKey{call.Gid, call.BranchID})
		}
	}
	ended, err := b.outcomesOf(ctx, tx, distinctGids(replaced))
	for _, call := range calls {
		if call.isReplaced() && ended.of(BranchKey{call.Gid, call.BranchID}).Folded == outcome.FoldedPosted {
			call.Replacement = NotReplaced
		}
	}
	return err
}

func (c *Call) isReplaced() bool { return c.Replacement == Replaced || c.Replacement == ReplacedBefore }

// completeRows follows the functions of some calls, and returns their final outcomes. It writes the deferred rows that are
// still needed, records the accounts' slots, and deletes the rows that are replaced.
func (b *Barrier) completeRows(ctx context.Context, tx *sql.Tx, f *facts, calls []*Call, members []member, outcomes []Outcome) ([]Outcome, error) {
	var deferred, replaced [][]any
	final := slices.Clone(outcomes)
	for i, call := range calls {
		m, own := &members[i], &f.members[i]
		isReplaced := call.isReplaced()
		switch {
		case outcomes[i] != Done:
			continue
		case own.deferred && !isReplaced:
			deferred = append(deferred, m.row(m.op))
		case isReplaced && !own.deferred:
			replaced = append(replaced, m.rowKey(m.op))
		}
		if isReplaced && m.op == OpConfirm && call.tried {
			replaced = append(replaced, m.rowKey(OpTry))
		}
		if call.Replacement == ReplacedBefore {
			final[i] = Repeated
		}
	}
	if err := b.rows().Ensure(bulk.Deferring(ctx), tx, deferred); err != nil {
		return nil, err
	}
	if err := b.touch(ctx, tx, f, calls, func(i int) Outcome { return outcomes[i] }); err != nil {
		return nil, err
	}
	return final, b.rows().Remove(bulk.Deferring(ctx), tx, rowKeyColumns, replaced)
}

// row returns the values of one of the member's rows, and rowKey those of rowKeyColumns.
func (m *member) row(op string) []any {
	return []any{m.transType, m.gid, m.branch, op, m.barrierID, m.reason}
}

func (m *member) rowKey(op string) []any { return []any{m.gid, m.branch, op, m.barrierID} }

var rowKeyColumns = []string{"gid", "branch_id", "op", "barrier_id"}

// BranchSlot is what lockstep_touched records of a branch.
type BranchSlot struct {
	BranchKey
	Account string
	// Global is the durability of its try.
	Global bool
}

// RecordSlots writes the rows of lockstep_touched that marked holds have replaced. Call it when such a hold ends without an outcome.
func (b *Barrier) RecordSlots(ctx context.Context, tx *sql.Tx, branches []BranchSlot) error {
	rows := make([][]any, len(branches))
	for i, s := range branches {
		durability := ""
		if s.Global {
			durability = DurabilityGlobal
		}
		rows[i] = []any{int64(SlotOf(s.Account)), s.Gid, s.Branch, durability}
	}
	return b.touched.Ensure(ctx, tx, rows)
}

// RestoreReplaced stores the rows that are replaced for some branches, given with their accounts.
// Call it when their entries are compacted within the retention period, which ends the replacement.
func (b *Barrier) RestoreReplaced(ctx context.Context, tx *sql.Tx, accounts map[BranchKey]string) error {
	keys := slices.SortedFunc(maps.Keys(accounts), compareBranches)
	ended, err := b.outcomesOf(ctx, tx, distinctGids(keys))
	if err != nil {
		return err
	}
	var rows [][]any
	var slots []BranchSlot
	for _, k := range keys {
		mark := ended.of(k).Posted
		if mark == "" {
			continue
		}
		for _, r := range replacedRows(k, mark) {
			rows = append(rows, []any{r.TransType, r.Gid, r.BranchID, r.Op, r.BarrierID, r.Reason})
		}
		slots = append(slots, BranchSlot{k, accounts[k], mark == outcome.ConfirmedGlobal})
	}
	if err := b.rows().Ensure(ctx, tx, rows); err != nil {
		return fmt.Errorf("restore the barrier rows of %d branches: %w", len(slots), err)
	}
	return b.RecordSlots(ctx, tx, slots)
}

// DeleteEndedBlocks must precede the deletion of expired entries, because a posted entry ends its branch's block.
func (b *Barrier) DeleteEndedBlocks(ctx context.Context) error { return b.deleteEndedBlocks(ctx) }
