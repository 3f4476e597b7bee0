package barrier

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
)

// This file gives barrier rows their age. On PostgreSQL, DTM's table and that of older releases leave create_time empty.

// timeParam is the placeholder of a dialect's timeArg. MySQL fills create_time in the session's time zone.
func (b *Barrier) timeParam(n int) string {
	if b.kind == MySQL {
		return "CONVERT_TZ(?, '+00:00', @@SESSION.time_zone)"
	}
	return b.dialect.arg(n)
}

// migrateCreateTime sets the column's default. It does not rewrite the existing rows, which may be many.
func migrateCreateTime(ctx context.Context, db *sql.DB, d dialect) error {
	p, ok := d.(postgres)
	if !ok {
		return nil
	}
	// PostgreSQL stores DEFAULT NULL as an expression for this column's type.
	_, err := db.ExecContext(ctx, fmt.Sprintf(`DO $$ BEGIN IF EXISTS (SELECT 1 FROM information_schema.columns WHERE table_schema = '%s'
		AND table_name = 'barrier' AND column_name = 'create_time' AND column_default LIKE 'NULL%%')
		THEN SET LOCAL lock_timeout = '1s'; ALTER TABLE %s ALTER create_time SET DEFAULT now(); END IF; END $$`, p.schema, p.table()))
	if sqlformat.IsDenied(err) || sqlformat.IsLockTimeout(err) {
		slog.Warn("barrier rows get no time, so old ones are not deleted; run the migration as the table's owner", "table", p.table(), "err", err)
		return nil
	} else if err != nil {
		return fmt.Errorf("set the default of create_time: %w", err)
	}
	return nil
}

// undatedBefore reports whether the rows without a time are known to be older than a time. They precede all others, so that is
// true if any row with a time is older. It finds the first such row by bisection.
func (b *Barrier) undatedBefore(ctx context.Context, before time.Time) (bool, error) {
	if b.kind != PostgreSQL {
		return false, nil
	}
	var low, high int64
	if err := b.db.QueryRowContext(ctx, "SELECT coalesce(min(id), 1), coalesce(max(id), 0) FROM "+b.Table()).Scan(&low, &high); err != nil {
		return false, fmt.Errorf("read the range of barrier rows: %w", err)
	}
	for id := low; low <= high; id = low + (high-low)/2 {
		var old sql.NullBool
		switch err := b.db.QueryRowContext(ctx, "SELECT create_time < $1 FROM "+b.Table()+" WHERE id >= $2 ORDER BY id LIMIT 1", before, id).Scan(&old); {
		case err != nil && !errors.Is(err, sql.ErrNoRows):
			return false, fmt.Errorf("read the time of barrier row %d: %w", id, err)
		case old.Bool:
			return true, nil
		case old.Valid:
			high = id - 1
		default:
			low = id + 1
		}
	}
	return false, nil
}
