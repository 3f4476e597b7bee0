// Package accounttable addresses a team's table of accounts in SQL: its names, its key and its decimals.
// It shares no code with the sidecar, because the checkers use it.
package accounttable

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Table is a table that exists.
type Table struct {
	// Name is quoted for SQL.
	Name string
	// Columns are as the database spells them.
	Columns []string

	key        []string // quoted
	isPostgres bool
}

// ErrNoTable and ErrNoKey say which argument of Find is wrong.
var (
	ErrNoTable = errors.New("read the table")
	ErrNoKey   = errors.New("read the key")
)

// Find looks up a table, which may be qualified, and its key's columns, which commas separate.
// A name that does not exist as it is written is taken as SQL takes an unquoted name.
func Find(ctx context.Context, tx *sql.Tx, isPostgres bool, name, key string) (Table, error) {
	t := Table{isPostgres: isPostgres}
	if err := t.describe(ctx, tx, name); err != nil {
		return t, fmt.Errorf("%w %s: %w", ErrNoTable, name, err)
	}
	for part := range strings.SplitSeq(key, ",") {
		column, err := t.Column(part)
		if err != nil {
			return t, fmt.Errorf("%w: %w", ErrNoKey, err)
		}
		t.key = append(t.key, column)
	}
	return t, nil
}

func (t *Table) describe(ctx context.Context, tx *sql.Tx, name string) error {
	t.Name = t.Quote(name)
	if schema, table, found := strings.Cut(name, "."); found {
		t.Name = t.Quote(schema) + "." + t.Quote(table)
	}
	if t.isPostgres {
		if err := tx.QueryRowContext(ctx, "SELECT coalesce(to_regclass($1::text)::text, lower($1::text))", t.Name).Scan(&t.Name); err != nil {
			return err
		}
	}
	rows, err := tx.QueryContext(ctx, "SELECT * FROM "+t.Name+" WHERE 1 = 0")
	if err != nil {
		return err
	}
	t.Columns, err = rows.Columns()
	return errors.Join(err, rows.Close())
}

// Quote quotes a name for the table's database.
func (t Table) Quote(name string) string {
	mark := "`"
	if t.isPostgres {
		mark = `"`
	}
	return mark + strings.ReplaceAll(name, mark, mark+mark) + mark
}

// Column returns a column's quoted name.
func (t Table) Column(name string) (string, error) {
	i := slices.Index(t.Columns, name)
	if i < 0 {
		i = slices.IndexFunc(t.Columns, func(column string) bool { return strings.EqualFold(column, name) })
	}
	if i < 0 {
		return "", fmt.Errorf("%s has no column %s, only %s", t.Name, name, strings.Join(t.Columns, ", "))
	}
	return t.Quote(t.Columns[i]), nil
}

func (t Table) asText(column string) string {
	if t.isPostgres {
		return column + "::text"
	}
	return "CAST(" + column + " AS char)"
}

// Account is the SQL expression for a row's account id. The parts of a composite key are escaped, and joined by commas.
func (t Table) Account() string {
	if len(t.key) == 1 {
		return t.asText(t.key[0])
	}
	var parts []string
	for _, column := range t.key {
		parts = append(parts, "replace(replace("+t.asText(column)+", '%', '%25'), ',', '%2C')")
	}
	return "concat(" + strings.Join(parts, ", ',', ") + ")"
}

// Where returns the clause that selects an account's row by its key, and the arguments for its question marks.
func (t Table) Where(account string) (clause string, args []any) {
	clause = " WHERE " + strings.Join(t.key, " = ? AND ") + " = ?"
	if len(t.key) == 1 {
		return clause, []any{account}
	}
	for part := range strings.SplitSeq(account, ",") {
		args = append(args, strings.NewReplacer("%2C", ",", "%25", "%").Replace(part))
	}
	return clause, args
}

// IsRowless reports whether an account is one that the sidecar keeps for itself, outside the table.
func IsRowless(account string) bool { return account == "lockstep:ids" }
