package sdktables

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// BackUp copies the tables. The returned function restores the copy and reports the transactions that lost barrier rows, stored or replaced.
func (t Tables) BackUp(ctx context.Context) (func() (map[string]bool, error), error) {
	var script []statement
	var kept map[string]int
	var accounts map[string][]any
	err := t.snapshot(ctx, func(tx *sql.Tx) (err error) {
		accounts, err = t.readRows(ctx, tx)
		for _, table := range []string{"lockstep_account", "lockstep_entry", "lockstep_outcome", "{barrier}"} {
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
	return func() (map[string]bool, error) { return t.restore(ctx, script, kept, accounts) }, err
}

func (t Tables) restore(ctx context.Context, script []statement, kept map[string]int, accounts map[string][]any) (map[string]bool, error) {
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
		current, err := t.readRows(ctx, tx)
		if err != nil {
			return err
		}
		for _, s := range slices.Concat(t.updatesTo(accounts, current), script) {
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

// readRows returns the values of the author's table by account.
func (t Tables) readRows(ctx context.Context, tx *sql.Tx) (map[string][]any, error) {
	all := map[string][]any{}
	return all, t.each(ctx, tx, "SELECT {id}, a.* FROM {accounts} a", func(rows *sql.Rows) error {
		values, err := scanValues(rows)
		if err == nil {
			all[fmt.Sprintf("%s", values[0])] = values[1:]
		}
		return err
	})
}

// updatesTo restores the author's rows in place, because other tables may refer to them. The sweep opens no account after a backup.
func (t Tables) updatesTo(saved, current map[string][]any) (updates []statement) {
	for account, values := range saved {
		var columns []string
		var args []any
		for i, now := range current[account] {
			if !reflect.DeepEqual(now, values[i]) {
				columns, args = append(columns, t.accounts.Quote(t.accounts.Columns[i])+" = ?"), append(args, values[i])
			}
		}
		if where, key := t.accounts.Where(account); len(columns) > 0 {
			updates = append(updates, stmt("UPDATE {accounts} SET "+strings.Join(columns, ", ")+where, append(args, key...)...))
		}
	}
	return updates
}

// insertOf returns the statement that recreates the current row.
func insertOf(table string, rows *sql.Rows) (statement, error) {
	values, err := scanValues(rows)
	if err != nil {
		return statement{}, err
	}
	return stmt("INSERT INTO "+table+" VALUES (?"+strings.Repeat(", ?", len(values)-1)+")", values...), nil
}

func scanValues(rows *sql.Rows) ([]any, error) {
	columns, err := rows.Columns()
	if err != nil {
		return nil, err
	}
	values, pointers := make([]any, len(columns)), make([]any, len(columns))
	for i := range values {
		pointers[i] = &values[i]
	}
	return values, rows.Scan(pointers...)
}
