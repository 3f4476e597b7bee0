package bulk

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Delete deletes and counts the rows whose columns have one of the keys' values. An index must begin with these columns.
func (t *Table) Delete(ctx context.Context, tx *sql.Tx, columns []string, keys [][]any) (deleted int, _ error) {
	for len(keys) > 0 {
		n := t.fit(keys)
		condition, args := t.matching(columns, keys[:n])
		result, err := tx.ExecContext(ctx, "DELETE FROM "+t.Name+" WHERE "+condition, args...)
		if err != nil {
			return 0, fmt.Errorf("delete %d keys from %s: %w", n, t.Name, err)
		}
		count, err := result.RowsAffected()
		if err != nil {
			return 0, fmt.Errorf("count the rows deleted from %s: %w", t.Name, err)
		}
		deleted += int(count)
		keys = keys[n:]
	}
	return deleted, nil
}

// Remove is Delete without the count, for a table whose primary key is the integer column id. It follows Deferring.
// It locks no other row or gap, which Delete may do on MySQL if the table is small. There it leaves rows that are newer than the snapshot.
func (t *Table) Remove(ctx context.Context, tx *sql.Tx, columns []string, keys [][]any) error {
	for len(keys) > 0 {
		n := t.fit(keys)
		condition, args := t.matching(columns, keys[:n])
		var err error
		if t.MySQL {
			err = t.removeByID(ctx, tx, condition, args)
		} else {
			err = Exec(ctx, tx, "DELETE FROM "+t.Name+" WHERE "+condition, args...)
		}
		if err != nil {
			return fmt.Errorf("delete %d keys from %s: %w", n, t.Name, err)
		}
		keys = keys[n:]
	}
	return nil
}

func (t *Table) removeByID(ctx context.Context, tx *sql.Tx, condition string, args []any) error {
	var ids []any
	err := sqlrows.Each(ctx, tx, "SELECT id FROM "+t.Name+" WHERE "+condition, args, func(rows *sql.Rows) error {
		var id int64
		err := rows.Scan(&id)
		ids = append(ids, id)
		return err
	})
	if err != nil || len(ids) == 0 {
		return err
	}
	// A join in this order looks each id up by itself. A range of ids could lock the row that follows it.
	wanted := "(SELECT ? AS id" + strings.Repeat(" UNION ALL SELECT ?", len(ids)-1) + ") wanted"
	_, err = tx.ExecContext(ctx, "DELETE t FROM "+wanted+" STRAIGHT_JOIN "+t.Name+" t FORCE INDEX (PRIMARY) ON t.id = wanted.id", ids...)
	return err
}

// matching returns the condition for the rows with some keys, and its arguments.
func (t *Table) matching(columns []string, keys [][]any) (string, []any) {
	if !t.PostgreSQL {
		one := "(" + strings.Join(columns, " = ? AND ") + " = ?)"
		return one + strings.Repeat(" OR "+one, len(keys)-1), slices.Concat(keys...)
	}
	// Each key gets its own lookup, as in Select.
	source, args := (&Table{Dialect: t.Dialect, Columns: columns}).source(keys)
	return fmt.Sprintf("ctid = ANY (ARRAY(SELECT found.ctid FROM (%s) AS wanted (%s), LATERAL (SELECT ctid FROM %s WHERE (%[2]s) = (wanted.%[4]s) OFFSET 0) AS found))",
		source, strings.Join(columns, ", "), t.Name, strings.Join(columns, ", wanted.")) + t.plan.Tag(len(keys)), args
}
