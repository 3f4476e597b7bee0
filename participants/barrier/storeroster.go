package barrier

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/participants/internal/storeguard"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// postgresServer names a PostgreSQL server in a query on lockstep_store.
const postgresServer = "extract(epoch FROM pg_postmaster_start_time())::text || ':' || current_database() || ':' || tableoid"

// rosterTable implements storeguard.RosterTable on PostgreSQL.
type rosterTable struct{ storeTable }

// ReadRoster implements storeguard.RosterTable.
func (t rosterTable) ReadRoster(ctx context.Context) (map[string]string, error) {
	notes := map[string]string{}
	query := "SELECT name, detail FROM " + t.b.storeTable.Name + " WHERE name LIKE $1 AND commits < $2"
	err := sqlrows.Each(ctx, t.b.db, query, []any{storecheck.ProcessPrefix + "%", int64(storeguard.Forgotten)}, func(rows *sql.Rows) error {
		var name, note string
		err := rows.Scan(&name, &note)
		notes[strings.TrimPrefix(name, storecheck.ProcessPrefix)] = note
		return err
	})
	return notes, t.b.storeError("read", err)
}

// Raise implements storeguard.RosterTable.
func (t rosterTable) Raise(ctx context.Context, process string, to storeguard.Standing) error {
	return t.write(ctx, "INSERT INTO "+t.b.storeTable.Name+" AS s (name, commits, written_ms, detail) VALUES ($1, $2, 0, '') "+
		"ON CONFLICT (name) DO UPDATE SET commits = $2 WHERE s.commits < $2", storecheck.ProcessPrefix+process, int64(to))
}

// SetNote implements storeguard.RosterTable.
func (t rosterTable) SetNote(ctx context.Context, process, note string) error {
	return t.write(ctx, "UPDATE "+t.b.storeTable.Name+" SET detail = $1 WHERE name = $2", note, storecheck.ProcessPrefix+process)
}

// Instance implements storeguard.RosterTable. A WAL file's name begins with its timeline.
func (t rosterTable) Instance(ctx context.Context, server string) (instance string, _ error) {
	err := t.b.db.QueryRowContext(ctx, "SELECT concat_ws(':', (pg_control_system()).system_identifier, left(pg_walfile_name(pg_current_wal_lsn()), 8), "+
		"inet_server_addr(), current_setting('port'), current_database(), tableoid) FROM "+t.b.storeTable.Name+
		" WHERE name = $1 AND NOT pg_is_in_recovery() AND "+postgresServer+" = $2", identityRow, server).Scan(&instance)
	if _, isRefused := sqlformat.PostgresMessage(err); isRefused { // A managed service may lack or forbid these functions.
		slog.Warn("the database server cannot be identified, so after a restart it waits for every region", "err", err)
		return "", nil
	}
	if errors.Is(err, sql.ErrNoRows) {
		return "", nil
	}
	return instance, t.b.storeError("read", err)
}
