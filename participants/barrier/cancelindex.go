package barrier

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file lets ReadEnded find old cancels without reading the rows between them. It uses a partial index, which MySQL lacks.

const (
	cancelIndex = "lockstep_cancels"
	// maxRowsToIndex bounds the time for which building the index blocks calls.
	maxRowsToIndex = 1_000_000
)

// IndexCancels creates the index. On PostgreSQL it only logs the statement if the table is large, busy or another user's.
func (b *Barrier) IndexCancels(ctx context.Context) error {
	if exists, err := b.hasCancelIndex(ctx, b.db); err != nil || exists || b.kind == MySQL {
		return err
	}
	definition := cancelIndex + " ON " + b.Table() + " (id) WHERE op = 'cancel'"
	create := "CREATE INDEX IF NOT EXISTS " + definition
	if b.kind == PostgreSQL {
		create = fmt.Sprintf(`DO $$ BEGIN PERFORM pg_advisory_xact_lock(%d, -1); SET LOCAL lock_timeout = '1s';
			IF (SELECT coalesce(max(id) - min(id), 0) FROM %s) < %d THEN %s; END IF; END $$`, lockClass, b.Table(), maxRowsToIndex, create)
	}
	_, createErr := b.db.ExecContext(ctx, create)
	if createErr != nil && !sqlformat.IsDenied(createErr) && !sqlformat.IsLockTimeout(createErr) {
		return fmt.Errorf("create the index %s: %w", cancelIndex, createErr)
	}
	exists, err := b.hasCancelIndex(ctx, b.db)
	if err == nil && !exists {
		slog.Warn("a handover first reads the whole barrier table; create this index as the table's owner", "sql", "CREATE INDEX CONCURRENTLY "+definition, "err", createErr)
	}
	return err
}

func (b *Barrier) hasCancelIndex(ctx context.Context, q bulk.Querier) (exists bool, _ error) {
	query, name := "SELECT 1 FROM sqlite_master WHERE name = ?", cancelIndex
	if p, ok := b.dialect.(postgres); ok {
		query, name = "SELECT 1 FROM pg_index WHERE indexrelid = to_regclass($1::text) AND indisvalid", p.schema+"."+cancelIndex
	} else if b.kind == MySQL {
		return false, nil
	}
	err := sqlrows.Each(ctx, q, query, []any{name}, func(*sql.Rows) error {
		exists = true
		return nil
	})
	if err != nil {
		return false, fmt.Errorf("look for the index %s: %w", cancelIndex, err)
	}
	return exists, nil
}

// indexedCancels is rowsBetween for cancels. It reads nothing, and returns after, if the range is short or there is no index.
func (b *Barrier) indexedCancels(ctx context.Context, tx *sql.Tx, after, through int64) ([]Row, int64, error) {
	if through < after+endedPerPage {
		return nil, after, nil
	}
	if exists, err := b.hasCancelIndex(ctx, tx); err != nil || !exists {
		return nil, after, err
	}
	return b.rowsBetween(ctx, tx, after, through, "op = 'cancel'")
}
