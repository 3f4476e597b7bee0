package bench

import (
	"context"
	"errors"

	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// WAL counts the commit records of a PostgreSQL server, version 15 or later.
// Only a top-level transaction that wrote has one, whereas savepoints also consume transaction ids.
type WAL struct {
	server *proc.Server
	start  string
}

// WatchWAL starts counting. A replication slot retains the log until Finish.
func WatchWAL(ctx context.Context, server *proc.Server) (*WAL, error) {
	if err := server.Exec(ctx, "CREATE EXTENSION IF NOT EXISTS pg_walinspect"); err != nil {
		return nil, err
	}
	w := &WAL{server: server}
	return w, Query(ctx, server.URL, "SELECT pg_current_wal_flush_lsn()::text FROM pg_create_physical_replication_slot('bench', true)", []any{&w.start}, nil)
}

// Finish returns the commits and the bytes that were logged since WatchWAL.
func (w *WAL) Finish(ctx context.Context) (commits, bytes float64, _ error) {
	err := Query(ctx, w.server.URL, `SELECT coalesce(sum(count) FILTER (WHERE "resource_manager/record_type" IN ('Transaction/COMMIT', 'Transaction/COMMIT_PREPARED')), 0),
		coalesce(sum(combined_size), 0) FROM pg_get_wal_stats($1::text::pg_lsn, pg_current_wal_flush_lsn(), true)`, []any{&commits, &bytes}, nil, w.start)
	return commits, bytes, errors.Join(err, w.server.Exec(ctx, "SELECT pg_drop_replication_slot('bench')"))
}
