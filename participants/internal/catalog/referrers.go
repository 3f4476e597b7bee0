package catalog

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// Referrer is a foreign key of another table. That table's name is quoted.
type Referrer struct{ Name, Table string }

// Referrers returns the foreign keys that refer to a table. SQLite's have the name of their table.
func Referrers(ctx context.Context, db *sql.DB, t *Table) (all []Referrer, _ error) {
	r := reader{Table: t, db: barrier.Reading(db)}
	var rows []row
	switch t.Dialect {
	case barrier.PostgreSQL:
		rows = r.query(ctx, `SELECT k.conname::text AS name, n.nspname::text AS namespace, c.relname::text AS child
			FROM pg_constraint k JOIN pg_class c ON c.oid = k.conrelid JOIN pg_namespace n ON n.oid = c.relnamespace
			WHERE k.confrelid = to_regclass($1::text) AND k.conparentid = 0`, t.SQL())
	case barrier.MySQL:
		rows = r.query(ctx, `SELECT constraint_name AS name, constraint_schema AS namespace, table_name AS child
			FROM information_schema.referential_constraints WHERE constraint_schema = ? AND referenced_table_name = ?`, t.Schema, t.Name)
	default:
		rows = r.query(ctx, `SELECT DISTINCT m.name AS name, m.name AS child FROM sqlite_master m JOIN pragma_foreign_key_list(m.name) k
			WHERE m.type = 'table' AND k."table" = ? COLLATE NOCASE`, t.Name)
	}
	if r.err != nil {
		return nil, fmt.Errorf("read the foreign keys that refer to %q: %w", t.Name, r.err)
	}
	for _, found := range rows {
		all = append(all, Referrer{found["name"], Qualify(t.Dialect, found["namespace"], found["child"])})
	}
	return all, nil
}
