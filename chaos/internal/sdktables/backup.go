package sdktables

import (
	"context"
	"database/sql"
	"errors"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// BackUp copies the tables. The returned function restores the copy and reports the transactions that lost barrier rows, stored or replaced.
func (t Tables) BackUp(ctx context.Context) (func() (map[string]bool, error), error) {
	var script []statement
	var kept map[string]int
	err := t.snapshot(ctx, func(tx *sql.Tx) (err error) {
		for _, table := range []string{"{accounts}", "lockstep_account", "lockstep_entry", "lockstep_outcome", "{barrier}"} {
			script = append(script, stmt("DELETE FROM "+table))
			err = errors.Join(err, t.each(ctx, tx, "SELECT * FROM "+table, func(rows *sql.Rows) error {
				insert, err := insertOf(table, rows)
				script = append(script, insert)
				return err
			}))
		}
		if err == nil {
			kept, err = t.countBarrierRows(ctx, tx)
		}
		return err
	})
	return func() (map[string]bool, error) { return t.restore(ctx, script, kept) }, err
}

func (t Tables) restore(ctx context.Context, script []statement, kept map[string]int) (map[string]bool, error) {
	lost := map[string]bool{}
	return lost, sqldb.InTx(ctx, t.db, func(tx *sql.Tx) error {
		now, err := t.countBarrierRows(ctx, tx)
		if err != nil {
			return err
		}
		for gid, n := range now {
			if n != kept[gid] {
				lost[gid] = true
			}
		}
		if len(lost) == 0 {
			return errors.New("no transaction has run since the backup")
		}
		for _, s := range script {
			if _, err := tx.ExecContext(ctx, t.dialect.Q(t.names.Replace(s.text)), s.args...); err != nil {
				return err
			}
		}
		return nil
	})
}

func (t Tables) countBarrierRows(ctx context.Context, tx *sql.Tx) (map[string]int, error) {
	rows, err := t.barrierRows(ctx, tx)
	counts := map[string]int{}
	for _, r := range rows {
		counts[r.Gid]++
	}
	return counts, err
}

// insertOf returns the statement that recreates the current row.
func insertOf(table string, rows *sql.Rows) (statement, error) {
	columns, err := rows.Columns()
	if err != nil {
		return statement{}, err
	}
	values, pointers := make([]any, len(columns)), make([]any, len(columns))
	for i := range values {
		pointers[i] = &values[i]
	}
	err = rows.Scan(pointers...)
	return stmt("INSERT INTO "+table+" VALUES (?"+strings.Repeat(", ?", len(values)-1)+")", values...), err
}
