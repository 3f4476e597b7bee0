package sdktables

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// dropGuard drops the triggers of lockstep-participants table guard, and no others.
func (t Tables) dropGuard(ctx context.Context) error {
	query, suffix := "SELECT name FROM sqlite_master WHERE type = 'trigger'", ""
	switch t.dialect.Dialect {
	case barrier.PostgreSQL:
		query, suffix = "SELECT tgname FROM pg_trigger WHERE tgrelid = '{accounts}'::regclass", " ON "+t.accounts.Name
	case barrier.MySQL:
		query = "SELECT trigger_name FROM information_schema.triggers WHERE trigger_schema = DATABASE()"
	}
	var triggers []string
	err := t.snapshot(ctx, func(tx *sql.Tx) error {
		return t.each(ctx, tx, query, func(rows *sql.Rows) error {
			triggers = append(triggers, "")
			return rows.Scan(&triggers[len(triggers)-1])
		})
	})
	for _, name := range triggers {
		if err == nil && strings.HasPrefix(name, "lockstep_guard_") {
			_, err = t.db.ExecContext(ctx, "DROP TRIGGER "+t.accounts.Quote(name)+suffix)
		}
	}
	if err != nil {
		return fmt.Errorf("drop the guard: %w", err)
	}
	return nil
}
