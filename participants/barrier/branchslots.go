package barrier

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
)

// This file lets drift scans check and repair lockstep_touched, by which a handover finds the ended branches of a slot.

// SlotsOfEnded returns the slots that are recorded for each confirmed or cancelled branch whose rows are not replaced. The list of a branch
// without any is empty, but not nil. One statement reads both tables, so a concurrent call or cleanup cannot cause an empty list.
func (b *Barrier) SlotsOfEnded(ctx context.Context, keys []BranchKey) (map[BranchKey][]int, error) {
	found := map[BranchKey][]int{}
	query := "SELECT r.gid, r.branch_id, t.slot FROM " + b.Table() + " r LEFT JOIN " + b.touched.Name + " t ON t.gid = r.gid AND t.branch_id = r.branch_id" +
		" WHERE r.op IN ('confirm', 'cancel') AND r.barrier_id = '01' AND r.gid " + bulk.Keys
	err := bulk.Select(ctx, Reading(b.db), b.touched, query, nil, distinctGids(keys), func(rows *sql.Rows) error {
		var k BranchKey
		var slot sql.Null[int]
		err := rows.Scan(&k.Gid, &k.Branch, &slot)
		if slot.Valid {
			found[k] = append(found[k], slot.V)
		} else {
			found[k] = []int{}
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the slots of %d branches: %w", len(keys), err)
	}
	var unlisted []BranchKey
	for k, slots := range found {
		if len(slots) == 0 {
			unlisted = append(unlisted, k)
		}
	}
	ended, err := b.outcomesOf(ctx, Reading(b.db), distinctGids(unlisted))
	for _, k := range unlisted {
		if ended.of(k).Posted != "" { // Its entry names the account.
			delete(found, k)
		}
	}
	return found, err
}

// RestoreSlot records the slot of an ended branch's account. Call it in Fenced, with that slot.
//
// A replica's cursor may have passed the branch while it had no slot. Its cancel therefore gets a new id, and is copied again.
// A posting needs none, because the slot's digests differ until it has arrived.
func (b *Barrier) RestoreSlot(ctx context.Context, tx *sql.Tx, k BranchKey, slot int) error {
	rows, err := b.rowsOfBranches(ctx, tx, []BranchKey{k})
	if err != nil {
		return err
	}
	if len(rows) == 0 {
		return fmt.Errorf("%w: branch %s of %s has no barrier rows", ErrRefused, k.Branch, k.Gid)
	}
	// The old row is deleted last, because SQLite would reuse the highest id.
	ofBranch := " AND gid = " + b.dialect.arg(1) + " AND branch_id = " + b.dialect.arg(2)
	if _, err := tx.ExecContext(ctx, "UPDATE "+b.Table()+" SET op = 'replaced' WHERE op = 'cancel'"+ofBranch, k.Gid, k.Branch); err != nil {
		return fmt.Errorf("set aside the cancel of branch %s of %s: %w", k.Branch, k.Gid, err)
	}
	if _, err := b.insertRows(ctx, tx, slot, rows); err != nil {
		return fmt.Errorf("record the slot of branch %s of %s: %w", k.Branch, k.Gid, err)
	}
	if _, err := tx.ExecContext(ctx, "DELETE FROM "+b.Table()+" WHERE op = 'replaced'"+ofBranch, k.Gid, k.Branch); err != nil {
		return fmt.Errorf("delete the old cancel of branch %s of %s: %w", k.Branch, k.Gid, err)
	}
	// A row under a third slot would put this branch's account into that slot's snapshot.
	ofOtherSlots := fmt.Sprintf(" WHERE slot NOT IN (%d, %d)", slot, SlotOf(k.Gid))
	if _, err := tx.ExecContext(ctx, "DELETE FROM "+b.touched.Name+ofOtherSlots+ofBranch, k.Gid, k.Branch); err != nil {
		return fmt.Errorf("delete the wrong slots of branch %s of %s: %w", k.Branch, k.Gid, err)
	}
	return nil
}
