package barrier

import (
	"context"
	"database/sql"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/region/format"
)

// migrateOptionalTables creates the tables without which a barrier still works.
func migrateOptionalTables(ctx context.Context, db *sql.DB, d dialect, kind Dialect) error {
	if err := migrateBlocks(ctx, db, d, kind); err != nil {
		return err
	}
	return migrateStore(ctx, db, d, kind)
}

// migrateOptional creates a table beside the fence, unless the database user may not.
func migrateOptional(ctx context.Context, db *sql.DB, d dialect, kind Dialect, f format.Format, name, columns string) error {
	table := strings.TrimSuffix(d.fence(), "fence") + name
	create := "CREATE TABLE IF NOT EXISTS " + table + " (" + columns + ")"
	switch kind {
	case MySQL:
		create += " ENGINE = InnoDB DEFAULT CHARSET = utf8mb4 COLLATE = utf8mb4_bin"
	case PostgreSQL:
		create = fmt.Sprintf("DO $$ BEGIN PERFORM pg_advisory_xact_lock(%d, -1); %s; END $$", lockClass, create)
	}
	err := markerTable(db, d, kind).Migrate(ctx, f, func() error {
		if kind != SQLite {
			if exists, err := sqlformat.Exists(ctx, db, kind == PostgreSQL, table); exists || err != nil {
				return err
			}
		}
		_, err := db.ExecContext(ctx, create)
		return err
	})
	if sqlformat.IsDenied(err) {
		return nil
	}
	return err
}
