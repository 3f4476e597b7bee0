// Package alter damages single rows of a PostgreSQL database. It takes the tables and columns from the catalog.
package alter

import (
	"context"
	"fmt"
	"strconv"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
)

// Change alters one column of a row, or deletes the row if Column is empty. Names are quoted where SQL requires it.
type Change struct{ Table, Column, category string }

func (c Change) String() string {
	if c.Column == "" {
		return c.Table + "/DELETE"
	}
	return c.Table + "/" + c.Column
}

// Changes lists a deletion for every table and an update for every column.
func Changes(ctx context.Context, url string) (all []Change, _ error) {
	var c Change
	err := bench.Query(ctx, url, `SELECT c.oid::regclass::text, quote_ident(a.attname), t.typcategory::text
		FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid JOIN pg_type t ON t.oid = a.atttypid
		WHERE c.relkind = 'r' AND a.attnum > 0 AND c.relnamespace::regnamespace::text NOT IN ('pg_catalog', 'information_schema')
		ORDER BY 1, a.attnum`, []any{&c.Table, &c.Column, &c.category}, func() {
		if len(all) == 0 || all[len(all)-1].Table != c.Table {
			all = append(all, Change{Table: c.Table})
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
}

// Row is a row before and after a change, as text. Before is empty if the table has no rows, and After if the row was deleted.
type Row struct {
	Before string `json:"before"`
	After  string `json:"after"`
}

// Apply changes the row that seed selects.
func (c Change) Apply(ctx context.Context, url string, seed uint64) (row Row, _ error) {
	statement := "DELETE FROM " + c.Table + " t USING chosen WHERE t.ctid = chosen.place RETURNING chosen.image, ''"
	if c.Column != "" {
		value, ok := values[c.category]
		if !ok {
			return row, fmt.Errorf("alter %s: type category %s is not supported", c, c.category)
		}
		statement = fmt.Sprintf("UPDATE %s t SET %s = %s FROM chosen WHERE t.ctid = chosen.place RETURNING chosen.image, t::text", c.Table, c.Column, fmt.Sprintf(value, "t."+c.Column))
	}
	choose := "WITH chosen AS (SELECT ctid AS place, t::text AS image FROM " + c.Table + " t ORDER BY md5(t::text || $1) LIMIT 1) "
	if err := bench.Query(ctx, url, choose+statement, []any{&row.Before, &row.After}, nil, strconv.FormatUint(seed, 10)); err != nil {
		return row, fmt.Errorf("alter %s: %w", c, err)
	}
	return row, nil
}

// Undo removes the altered row and restores the original, unless its key has been written again.
func (c Change) Undo(ctx context.Context, url string, row Row) error {
	// Counting the deleted rows makes the deletion run before the insertion.
	statement := fmt.Sprintf(`WITH gone AS (DELETE FROM %[1]s t WHERE t::text = $2 RETURNING 1)
		INSERT INTO %[1]s SELECT ($1::text::%[1]s).* FROM (SELECT count(*) FROM gone) n ON CONFLICT DO NOTHING`, c.Table)
	if err := bench.Query(ctx, url, statement, nil, nil, row.Before, row.After); err != nil {
		return fmt.Errorf("restore %s: %w", c, err)
	}
	return nil
}
