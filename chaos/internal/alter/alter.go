// Package alter damages single rows of a PostgreSQL database. It takes the tables and columns from the catalog.
package alter

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
)

// Change alters one column of a row, or deletes the row if Column is empty. Names are quoted where SQL requires it.
type Change struct {
	Table, Column string
	// category is that of the column's type, and key lists the columns of the table's primary key.
	category, key string
}

func (c Change) String() string {
	if c.Column == "" {
		return c.Table + "/DELETE"
	}
	return c.Table + "/" + c.Column
}

// Changes lists a deletion for every table and an update for every column.
func Changes(ctx context.Context, url string) (all []Change, _ error) {
	var c Change
	err := bench.Query(ctx, url, `SELECT c.oid::regclass::text, quote_ident(a.attname), t.typcategory::text,
			(SELECT string_agg(quote_ident(k.attname), ', ') FROM pg_attribute k WHERE k.attrelid = c.oid AND k.attnum > 0 AND NOT k.attisdropped
				AND NOT EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisprimary AND k.attnum <> ALL (i.indkey)))
		FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid JOIN pg_type t ON t.oid = a.atttypid
		WHERE c.relkind = 'r' AND a.attnum > 0 AND c.relnamespace::regnamespace::text NOT IN ('pg_catalog', 'information_schema')
		ORDER BY 1, a.attnum`, []any{&c.Table, &c.Column, &c.category, &c.key}, func() {
		if len(all) == 0 || all[len(all)-1].Table != c.Table {
			all = append(all, Change{Table: c.Table, key: c.key})
		}
		all = append(all, c)
	})
	return all, err
}

// values has an expression for another value, by type category. In a JSON object a number changes, so that it still parses.
var values = map[string]string{
	"N": "coalesce(%[1]s, 0) + 1000000",
	"B": "%[1]s IS NOT TRUE",
	"D": "coalesce(%[1]s, now()) + interval '1 day'",
	"S": `CASE WHEN %[1]s ~ '^\{".*":\d' THEN regexp_replace(%[1]s, '":(\d)', '":1\1')
		ELSE coalesce(left(%[1]s, -1), '') || CASE right(%[1]s, 1) WHEN '~' THEN '_' ELSE '~' END END`,
	"U": "substr(%[1]s, 1, length(%[1]s) / 2)", // bytea
}

// Row is a row as a JSON object. It is nil for a deleted row.
type Row = json.RawMessage

// ErrRejected means that a CHECK constraint forbids the change.
var ErrRejected = errors.New("the database rejects the change")

const (
	checkViolation = "23514"
	maxCandidates  = 200
)

// Candidates returns rows t that meet a SQL condition, in an order that seed selects.
func (c Change) Candidates(ctx context.Context, url, condition string, seed uint64) ([]Row, error) {
	query := fmt.Sprintf("SELECT to_jsonb(t)::text FROM %s t WHERE %s ORDER BY md5(t::text || $1) LIMIT %d", c.Table, condition, maxCandidates)
	return c.query(ctx, url, query, strconv.FormatUint(seed, 10))
}

// Meets reports whether a row, named t, meets a SQL condition.
func (c Change) Meets(ctx context.Context, url string, row Row, condition string) (bool, error) {
	found, err := c.query(ctx, url, "SELECT '{}' FROM "+c.record(1)+" t WHERE "+condition, string(row))
	return len(found) > 0, err
}

// Apply changes a row and returns the result. value is a SQL expression, or "" for the default of the column's type.
func (c Change) Apply(ctx context.Context, url string, row Row, value string) (Row, error) {
	statement := "DELETE FROM " + c.Table + " t"
	if c.Column != "" {
		if value == "" {
			format, ok := values[c.category]
			if !ok {
				return nil, fmt.Errorf("alter %s: type category %s is not supported", c, c.category)
			}
			value = fmt.Sprintf(format, "t."+c.Column)
		}
		statement = fmt.Sprintf("UPDATE %s t SET %s = %s", c.Table, c.Column, value)
	}
	changed, err := c.query(ctx, url, statement+" WHERE "+c.hasKey()+" RETURNING to_jsonb(t)::text", string(row))
	var failure interface{ SQLState() string }
	switch {
	case errors.As(err, &failure) && failure.SQLState() == checkViolation:
		return nil, fmt.Errorf("%w: %w", ErrRejected, err)
	case err != nil:
		return nil, err
	case len(changed) != 1:
		return nil, fmt.Errorf("alter %s: %d rows have the key of %.200s", c, len(changed), row)
	case c.Column == "":
		return nil, nil
	}
	return changed[0], nil
}

// Persists reports whether the deleted row is still missing, or the column still has its altered value.
func (c Change) Persists(ctx context.Context, url string, before, after Row) (bool, error) {
	query := "SELECT '{}' FROM " + c.Table + " WHERE " + c.hasKey()
	if after == nil {
		found, err := c.query(ctx, url, query, string(before))
		return len(found) == 0, err
	}
	found, err := c.query(ctx, url, fmt.Sprintf("%s AND %s = (%s).%[2]s", query, c.Column, c.record(1)), string(after))
	return len(found) > 0, err
}

// Undo removes the altered row and restores the original, unless its key has been written again.
func (c Change) Undo(ctx context.Context, url string, before, after Row) error {
	if after == nil {
		after = Row("{}")
	}
	// Counting the deleted rows makes the deletion run before the insertion.
	statement := fmt.Sprintf(`WITH gone AS (DELETE FROM %[1]s WHERE %[2]s RETURNING 1)
		INSERT INTO %[1]s SELECT original.* FROM (SELECT count(*) FROM gone) n, %[3]s original ON CONFLICT DO NOTHING`, c.Table, c.hasKey(), c.record(2))
	_, err := c.query(ctx, url, statement, string(after), string(before))
	return err
}

// record converts a statement's nth argument from a Row to the table's row type.
func (c Change) record(n int) string {
	return fmt.Sprintf("jsonb_populate_record(NULL::%s, $%d::text::jsonb)", c.Table, n)
}

// hasKey is the condition for the row with the primary key of the first argument.
func (c Change) hasKey() string {
	return fmt.Sprintf("(%[1]s) = (SELECT %[1]s FROM %[2]s)", c.key, c.record(1))
}

func (c Change) query(ctx context.Context, url, statement string, args ...any) (rows []Row, _ error) {
	var text string
	if err := bench.Query(ctx, url, statement, []any{&text}, func() { rows = append(rows, Row(text)) }, args...); err != nil {
		return nil, fmt.Errorf("%s: %w", c, err)
	}
	return rows, nil
}
