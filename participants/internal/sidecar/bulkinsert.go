package sidecar

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"strings"
)

// This file inserts many rows with one statement, for adoptions and recoveries. It is only a shortcut: rows that it cannot insert
// are left to layout.insert, which finds the cause for each.

const (
	fewestTogether = 4
	mostTogether   = 64
	// mostArguments is below the limit of every database.
	mostArguments = 30_000
)

// newRows have the same columns.
type newRows struct {
	columns []*field
	args    [][]any
}

// insertTogether returns the rows that it has not inserted.
func (l *layout) insertTogether(ctx context.Context, tx *sql.Tx, inserts []change) (left []change, err error) {
	if len(inserts) < fewestTogether || !l.admitsBulkInserts() {
		return inserts, nil
	}
	err = l.pastGuard(ctx, tx, func() error {
		for len(inserts) >= fewestTogether {
			count := min(1<<(bits.Len(uint(len(inserts)))-1), mostTogether) // Few sizes mean few statements to prepare.
			switch err := l.insertRows(ctx, tx, inserts[:count]); {
			case errors.Is(err, errRejected):
				left = append(left, inserts[:count]...)
			case err != nil:
				return fmt.Errorf("insert %d rows into %s: %w", count, l.Table, err)
			}
			inserts = inserts[count:]
		}
		return nil
	})
	return append(left, inserts...), err
}

// admitsBulkInserts excludes the tables in which each row needs a check of its own.
func (l *layout) admitsBulkInserts() bool {
	all := slices.Concat(l.key, l.fields)
	hasCompositeParent := slices.ContainsFunc(l.parents, func(p parent) bool { return len(p.fields) > 1 })
	mayAlterRows := maySkipWrites(l.sql) || hasOwnTriggers(l.sql) || slices.ContainsFunc(all, (*field).isMySQLTimestamp)
	return !hasCompositeParent && !mayAlterRows && len(all)*mostTogether <= mostArguments
}

// insertRows inserts all rows, or returns errRejected and inserts none.
func (l *layout) insertRows(ctx context.Context, tx *sql.Tx, inserts []change) error {
	var rows newRows
	for i, c := range inserts {
		columns, args, err := l.newRow(c.ID, l.show(c.State))
		hasOtherColumns := i > 0 && !slices.Equal(columns, rows.columns)
		if err != nil || hasOtherColumns || l.key.check(c.ID) != nil || l.unknownKeyOf(c.State) != "" {
			return errRejected
		}
		rows.columns, rows.args = columns, append(rows.args, args)
	}
	for _, p := range l.parents {
		if err := l.requireAllParents(ctx, tx, p, rows); err != nil {
			return err
		}
	}
	statement := insertInto(l.sql, rows.columns) + " VALUES " + repeated("("+placeholderList(rows.columns)+")", len(inserts))
	return l.attempt(ctx, tx, func() error {
		result, err := tx.ExecContext(ctx, l.ownStatement(statement), slices.Concat(rows.args...)...)
		if err != nil {
			return err
		}
		inserted, err := result.RowsAffected()
		if err == nil && int(inserted) != len(inserts) {
			return errRejected
		}
		return err
	})
}

// requireAllParents is parent.require for many rows.
func (l *layout) requireAllParents(ctx context.Context, tx *sql.Tx, p parent, rows newRows) error {
	f := p.fields[0]
	at := slices.Index(rows.columns, f)
	if at < 0 {
		return nil
	}
	args, wanted := make([]any, len(rows.args)), map[string]bool{}
	for i, row := range rows.args {
		if args[i] = row[at]; row[at] != nil {
			wanted[fmt.Sprint(row[at])] = true
		}
	}
	column, found := l.quote(p.ParentColumns[0]), map[string]bool{}
	query := l.dialect.Q("SELECT " + column + " FROM " + p.Parent + " WHERE " + column + " IN (" + repeated(f.placeholder, len(args)) + ")")
	err := eachStored(ctx, tx, query, args, 1, func(stored []sql.NullString) error {
		if id := strings.TrimRight(stored[0].String, " "); !isTextual(f) || wanted[id] {
			found[id] = true
		}
		return nil
	})
	if err == nil && len(found) != len(wanted) {
		return errRejected
	}
	return err
}

func repeated(text string, count int) string {
	return strings.Join(slices.Repeat([]string{text}, count), ", ")
}
