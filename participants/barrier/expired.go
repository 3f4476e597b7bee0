package barrier

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file deletes the rows of old branches for a participant that remembers their outcomes itself. Others use Clean.

// RowsBefore returns up to limit rows after an id that were written before a time, and the id of the last one.
// It reads limit rows, and skips the younger ones. A time in the future is wrong, so such a row does not count towards the limit.
func (b *Barrier) RowsBefore(ctx context.Context, before time.Time, after int64, limit int) (old []Row, last int64, _ error) {
	undatedAreOld, err := b.undatedBefore(ctx, before)
	if err != nil {
		return nil, 0, err
	}
	a := b.dialect.arg
	query := fmt.Sprintf("SELECT %s, id, create_time >= %s FROM %s WHERE id > %s AND (create_time IS NULL OR create_time < %s) ORDER BY id LIMIT %d",
		rowColumns, b.timeParam(1), b.Table(), a(2), b.timeParam(3), limit)
	future := time.Now().Add(time.Minute) // The database's clock may be ahead.
	if before.After(future) {
		future = before
	}
	err = sqlrows.Each(ctx, Reading(b.db), query, []any{b.dialect.timeArg(before), after, b.dialect.timeArg(future)}, func(rows *sql.Rows) error {
		var r Row
		var id int64
		var isYoung sql.NullBool
		err := rows.Scan(append(r.fields(), &id, &isYoung)...)
		if !isYoung.Bool && (isYoung.Valid || undatedAreOld) {
			old = append(old, r)
			last = id
		}
		return err
	})
	if err != nil {
		return nil, 0, fmt.Errorf("read the barrier rows after %d: %w", after, err)
	}
	return old, last, nil
}

// DeleteBranches deletes all rows of ended branches and counts them. The participant must already have committed a record that
// answers any later call of these branches.
func (b *Barrier) DeleteBranches(ctx context.Context, keys []BranchKey) (deleted int, _ error) {
	if len(keys) == 0 {
		return 0, nil
	}
	slots, pairs := make([]int, len(keys)), make([][]any, len(keys))
	for i, k := range keys {
		slots[i] = SlotOf(k.Gid)
		pairs[i] = []any{k.Gid, k.Branch}
	}
	// A running call may read from a snapshot without that record. It must end while the rows still exist.
	slices.Sort(slots)
	if _, err := b.Mark(ctx, slices.Compact(slots)); err != nil {
		return 0, err
	}
	if err := b.deleteEndedBlocks(ctx); err != nil {
		return 0, fmt.Errorf("delete the blocks that have ended: %w", err)
	}
	columns := []string{"gid", "branch_id"}
	err := (&cleaning{b: b, latest: true}).inTx(ctx, func(tx *sql.Tx) (err error) {
		if deleted, err = b.rows().Delete(ctx, tx, columns, pairs); err != nil {
			return err
		}
		_, err = b.touched.Delete(ctx, tx, columns, pairs)
		return err
	})
	return deleted, err
}
