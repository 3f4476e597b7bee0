package sqlformat

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
)

// Querier is a database or a transaction.
type Querier interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// Exists looks up a table in a PostgreSQL or MySQL catalog. On PostgreSQL it also finds indexes. The name may include a schema.
// Both servers check privileges before IF NOT EXISTS, so a user with only data privileges needs this check first.
func Exists(ctx context.Context, db Querier, postgres bool, name string) (bool, error) {
	query := "SELECT count(*) FROM information_schema.tables WHERE table_schema = coalesce(nullif(?, ''), DATABASE()) AND table_name = ?"
	if postgres {
		name = strings.ToLower(name)
		query = `SELECT count(*) FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
			WHERE n.nspname = coalesce(nullif($1, ''), current_schema()) AND c.relname = $2`
	}
	schema, table, qualified := strings.Cut(name, ".")
	if !qualified {
		schema, table = "", name
	}
	var found int
	err := db.QueryRowContext(ctx, query, schema, table).Scan(&found)
	return found > 0, err
}

// ExplainDenied adds the fix to an error of a migration that the user may not run.
func ExplainDenied(err error) error {
	if !IsDenied(err) {
		return err
	}
	return fmt.Errorf("%w; run the migration on the primary as a user who may create tables, then grant this user access (docs/databases.md)", err)
}
