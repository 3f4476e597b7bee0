package barrier

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// together says whether members can be entered as sets: nothing is raised.
func together(locks []lock, members []member) bool {
	return len(members) > 1 && !slices.ContainsFunc(locks, func(l lock) bool { return l.exclusive })
}

// enterTogether is enter with a statement for all fences, one for all rows, one that claims the rivals, and two that read.
// Rows are taken in the members' order, and rivals after them:
// two batches that have calls of the same branches can deadlock, which InnoDB ends and the caller does again one by one.
func (d mysqlDialect) enterTogether(ctx context.Context, tx *sql.Tx, locks []lock, members []member) (*facts, error) {
	f := &facts{fences: map[int]fenceRow{}, members: make([]found, len(members))}
	if err := d.readFences(ctx, tx, locks, d.share, f); err != nil {
		return nil, err
	}
	var wanted []member
	for _, m := range members {
		for _, m.op = range slices.Sorted(slices.Values(m.wanted())) {
			wanted = append(wanted, m)
		}
	}
	inserted, firstID, err := d.insertIgnoring(ctx, tx, wanted)
	if err != nil {
		return nil, err
	}
	rival := func(i int) string { return members[i].rival }
	claimed := make([]bool, len(members))
	if err := d.each(ctx, tx, members, rival, " FOR UPDATE", func(i int, _, _ string, _ int64) { claimed[i] = true }); err != nil {
		return nil, err
	}
	// MySQL does not say which rows it inserted. They all have ids from firstID on. If as many wanted rows have such an id as were
	// inserted, no other transaction's row is among them.
	recognized := int64(0)
	err = d.each(ctx, tx, members, func(int) string { return allOps }, "", func(i int, op, reason string, id int64) {
		isNew := inserted > 0 && id >= firstID && slices.Contains(members[i].wanted(), op)
		if isNew {
			recognized++
		}
		f.members[i].add(&members[i], op, reason, isNew)
	})
	if err != nil {
		return nil, err
	}
	if recognized != inserted {
		return nil, fmt.Errorf("%d barrier rows were inserted, but %d are new: another transaction has calls of the same branches", inserted, recognized)
	}
	// Without a row that both opposites would lock, they see each other by locking what they read.
	unguarded := func(i int) string {
		if f.members[i].tombstone || members[i].rival != "" && !claimed[i] {
			return allOps
		}
		return ""
	}
	if err := d.each(ctx, tx, members, unguarded, d.share, func(i int, op, reason string, _ int64) { f.members[i].add(&members[i], op, reason, false) }); err != nil {
		return nil, err
	}
	return f, f.complete(locks, members)
}

// allOps stands for whatever op a row has; no op is written so.
const allOps = "*"

// lockExclusively locks and raises many fence rows with a few statements.
func (d mysqlDialect) lockExclusively(ctx context.Context, tx *sql.Tx, locks []lock) (*facts, error) {
	f := &facts{fences: map[int]fenceRow{}}
	if err := d.readFences(ctx, tx, locks, d.exclusive, f); err != nil {
		return nil, err
	}
	return f, raiseFences(ctx, tx, d, locks, f)
}

// readFences reads fence rows in slot order, with the locking clause how.
func (d mysqlDialect) readFences(ctx context.Context, tx *sql.Tx, locks []lock, how string, f *facts) error {
	slots := make([]any, len(locks))
	for i, l := range locks {
		slots[i] = l.slot
	}
	err := sqlrows.Each(ctx, tx, "SELECT slot, epoch, floor_ms, copied, risk, cap, risk_epoch FROM "+d.fenceName+
		" FORCE INDEX (PRIMARY) WHERE slot IN (?"+strings.Repeat(", ?", len(slots)-1)+") ORDER BY slot"+how, slots, func(rows *sql.Rows) error {
		var slot int
		var row fenceRow
		if err := rows.Scan(&slot, &row.epoch, &row.floor, &row.copied, &row.policy.Risk, &row.policy.Cap, &row.policy.Since); err != nil {
			return err
		}
		f.fences[slot] = row
		return nil
	})
	if err != nil {
		return err
	}
	for _, l := range locks {
		if _, ok := f.fences[l.slot]; !ok {
			return fmt.Errorf("fence row of slot %d: %w", l.slot, sql.ErrNoRows)
		}
	}
	return nil
}

// insertAll writes the members' own rows; false, and none, if one of them was there.
func (d mysqlDialect) insertAll(ctx context.Context, tx *sql.Tx, members []member) (bool, error) {
	if _, err := tx.ExecContext(ctx, "SAVEPOINT entered"); err != nil {
		return false, err
	}
	n, _, err := d.insertIgnoring(ctx, tx, members)
	if err != nil || n == int64(len(members)) {
		return err == nil, err
	}
	_, err = tx.ExecContext(ctx, "ROLLBACK TO SAVEPOINT entered")
	return false, err
}

// insertIgnoring writes the members' own rows that do not exist. It returns their number and the lowest of their ids.
func (d mysqlDialect) insertIgnoring(ctx context.Context, tx *sql.Tx, members []member) (n, firstID int64, err error) {
	args := make([]any, 0, 6*len(members))
	for i := range members {
		m := &members[i]
		args = append(args, m.transType, m.gid, m.branch, m.op, m.barrierID, m.reason)
	}
	r, err := tx.ExecContext(ctx, "INSERT IGNORE INTO "+d.tableName+" (trans_type, gid, branch_id, op, barrier_id, reason) VALUES (?, ?, ?, ?, ?, ?)"+
		strings.Repeat(", (?, ?, ?, ?, ?, ?)", len(members)-1), args...)
	if err != nil {
		return 0, 0, err
	}
	if n, err = r.RowsAffected(); err != nil {
		return 0, 0, err
	}
	firstID, err = r.LastInsertId()
	return n, firstID, err
}

// each gives the rows of those members' branches for which which gives an op, or allOps, under the members' barrier_ids.
// What is looked for is a table that is joined with, and comes first, so that every row is found by the unique index and
// nothing beside it is locked.
func (d mysqlDialect) each(ctx context.Context, tx *sql.Tx, members []member, which func(i int) string, how string, f func(i int, op, reason string, id int64)) error {
	var args []any
	n, on := 0, ""
	for i := range members {
		op := which(i)
		if op == "" {
			continue
		}
		if op != allOps {
			on = " AND b.op = m.op COLLATE utf8mb4_bin"
		}
		m := &members[i]
		n, args = n+1, append(args, i, m.gid, m.branch, op, m.barrierID)
	}
	if n == 0 {
		return nil
	}
	return sqlrows.Each(ctx, tx, "SELECT m.n, b.op, b.reason, b.id FROM (SELECT ? AS n, ? AS gid, ? AS branch_id, ? AS op, ? AS barrier_id"+
		strings.Repeat(" UNION ALL SELECT ?, ?, ?, ?, ?", n-1)+") m STRAIGHT_JOIN "+d.tableName+
		" b ON b.gid = m.gid COLLATE utf8mb4_bin AND b.branch_id = m.branch_id COLLATE utf8mb4_bin AND b.barrier_id = m.barrier_id COLLATE utf8mb4_bin"+on+how, args, func(rows *sql.Rows) error {
		var i int
		var op, reason string
		var id int64
		if err := rows.Scan(&i, &op, &reason, &id); err != nil {
			return err
		}
		f(i, op, reason, id)
		return nil
	})
}
