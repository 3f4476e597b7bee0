package barrier

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
)

// isCurrent reports whether migrateTables has nothing to do, so that a user with only data privileges can start.
// SQLite has no privileges and always runs the statements.
func isCurrent(ctx context.Context, db *sql.DB, d dialect, kind Dialect) (bool, error) {
	if kind == SQLite {
		return false, nil
	}
	schema, _, _ := strings.Cut(d.fence(), ".")
	var added []string
	for _, c := range columns(d) {
		added = append(added, "'"+c.table+"."+c.name+"'")
	}
	countColumns := "SELECT count(*) FROM information_schema.columns WHERE table_schema = '" + schema + "' AND "
	type count struct {
		want  int
		query string
		args  []any
	}
	counts := []count{{len(added), countColumns + "concat(table_schema, '.', table_name, '.', column_name) IN (" + strings.Join(added, ", ") + ")", nil}}
	if kind == MySQL {
		counts = append(counts, count{4, countColumns + `table_name = 'barrier' AND column_name IN ('gid', 'branch_id', 'op', 'barrier_id')
			AND collation_name = 'utf8mb4_bin' AND is_nullable = 'NO'`, nil})
	} else {
		counts = append(counts,
			count{1, countColumns + "table_name = 'barrier' AND column_name = 'create_time' AND column_default IS NOT NULL", nil},
			count{1, "SELECT count(*) FROM pg_proc WHERE oid = to_regproc($1) AND strpos($2, prosrc) > 0",
				[]any{schema + ".lockstep_enter2", fmt.Sprintf(enterFunction, schema, lockClass)}})
	}
	for _, c := range append(counts, count{SlotCount, "SELECT count(*) FROM " + d.fence(), nil}) {
		var got int
		if err := db.QueryRowContext(ctx, c.query, c.args...).Scan(&got); err != nil || got != c.want {
			return false, err
		}
	}
	return true, nil
}
