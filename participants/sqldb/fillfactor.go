package sqldb

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
)

// SetFillFactor makes PostgreSQL fill a table's new pages only to a percentage. An update that finds room on its row's page and changes
// no indexed column then writes to no index. It neither rewrites the table nor blocks its readers and writers.
//
// The setting affects only speed. SetFillFactor therefore does nothing on other databases, if the table already has a fill factor,
// if the user does not own it, or while a vacuum or an index build holds its lock.
func (d Dialect) SetFillFactor(ctx context.Context, db *sql.DB, table string, percent int) error {
	if d.Dialect != barrier.PostgreSQL {
		return nil
	}
	err := InTx(ctx, db, func(tx *sql.Tx) error {
		const query = `SELECT pg_has_role(relowner, 'USAGE') AND coalesce(reloptions::text, '') NOT LIKE '%fillfactor=%' FROM pg_class WHERE oid = $1::text::regclass`
		var wanted bool
		if err := tx.QueryRowContext(ctx, query, table).Scan(&wanted); err != nil || !wanted {
			return err
		}
		if _, err := tx.ExecContext(ctx, "SET LOCAL lock_timeout = '100ms'"); err != nil {
			return err
		}
		_, err := tx.ExecContext(ctx, fmt.Sprintf("ALTER TABLE %s SET (fillfactor = %d)", table, percent))
		return err
	})
	if err != nil && !sqlformat.IsDenied(err) && !sqlformat.IsLockTimeout(err) {
		return fmt.Errorf("set the fill factor of table %s: %w", table, err)
	}
	return nil
}
