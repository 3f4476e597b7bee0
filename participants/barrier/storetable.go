package barrier

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/participants/internal/storeguard"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file reads and writes lockstep_store. It has one row for the database's identity, and one for each lane; see package storecheck.
// Lanes are never deleted, because a witness that is away may ask for any of them.

const (
	// identityRow is the name of the row whose detail is the storecheck.Identity, and whose count is its generation.
	identityRow = "identity"
	// keptSinceRow is the name of the row whose count is the result of KeptSince.
	keptSinceRow = "kept-since"
)

// migrateStore creates the table, unless the database user may not. Without it, the database is not checked.
func migrateStore(ctx context.Context, db *sql.DB, d dialect, kind Dialect) error {
	return migrateOptional(ctx, db, d, kind, format.ParticipantStore, "store",
		"name varchar(64) PRIMARY KEY, commits bigint NOT NULL, written_ms bigint NOT NULL, detail text NOT NULL")
}

// storeError adds context to the error of a statement on the table, and ErrNoStoreTable if that is the cause.
func (b *Barrier) storeError(verb string, err error) error {
	switch {
	case err == nil:
		return nil
	case sqlformat.IsMissingTable(err) || sqlformat.IsDenied(err):
		return fmt.Errorf("%w: %w", ErrNoStoreTable, err)
	}
	return fmt.Errorf("%s table %s: %w", verb, b.storeTable.Name, err)
}

// readStore reads the identity and some lanes. On PostgreSQL, the server's name also changes after a restart.
// The Java starter must find the same name, because it may share the table.
func (b *Barrier) readStore(ctx context.Context, q bulk.Querier, lanes []string) (storeguard.State, error) {
	server := "''"
	switch b.kind {
	case PostgreSQL:
		server = postgresServer
	case MySQL: // MariaDB has no server_uuid, and skips that comment.
		server = "concat(@@hostname, ':', @@port, ':', @@server_id /*!50700 , ':', @@server_uuid */, ':" + b.storeTable.Name + "')"
	}
	found := storeguard.State{Lanes: map[string]int64{}, WrittenMillis: map[string]int64{}}
	query := "SELECT name, commits, written_ms, detail, " + server + " FROM " + b.storeTable.Name + " WHERE name " + bulk.Keys
	err := bulk.Select(ctx, q, b.storeTable, query, nil, append([]string{identityRow}, lanes...), func(rows *sql.Rows) error {
		var name, detail string
		var count, written int64
		if err := rows.Scan(&name, &count, &written, &detail, &found.Server); err != nil {
			return err
		}
		if name == identityRow {
			found.SetIdentity(detail)
		} else {
			found.Lanes[name], found.WrittenMillis[name] = count, written
		}
		return nil
	})
	if err != nil {
		return found, b.storeError("read", err)
	}
	if b.kind == SQLite {
		found.Server, err = b.sqliteName(ctx, q)
	}
	return found, err
}

// errLaneDiffers means that a lane does not have the count that this process committed last.
var errLaneDiffers = fmt.Errorf("%w: it lacks this process's last commit", ErrUntrusted)

// laneDiffersText appears in PostgreSQL's error if raiseLane finds another count.
const laneDiffersText = "lockstep_store lacks a commit"

// raiseLane must be followed by the commit. Pass the errors of both to laneError.
//
// On PostgreSQL it shares an exchange with the commit. The server must then stop that commit itself, so unless one row was raised,
// the statement converts laneDiffersText to a number.
func (b *Barrier) raiseLane(ctx context.Context, tx *sql.Tx, l storeguard.Lane) error {
	now := time.Now().UnixMilli()
	if l.Count == 0 {
		return b.storeTable.Insert(ctx, tx, [][]any{{l.Name, int64(1), now, ""}})
	}
	a := b.dialect.arg
	update := "UPDATE " + b.storeTable.Name + " SET commits = commits + 1, written_ms = " + a(1) + " WHERE name = " + a(2) + " AND commits = " + a(3)
	if b.kind == PostgreSQL {
		update = "WITH raised AS (" + update + " RETURNING 1) SELECT (CASE count(*) WHEN 1 THEN '1' ELSE '" + laneDiffersText + "' END)::int FROM raised"
		_, err := tx.ExecContext(sqlconn.Queued(ctx), update, now, l.Name, l.Count)
		return err
	}
	result, err := tx.ExecContext(ctx, update, now, l.Name, l.Count)
	if err != nil {
		return err
	}
	n, err := result.RowsAffected()
	if err == nil && n != 1 {
		return errLaneDiffers
	}
	return err
}

// laneError names the failures that are caused by the table. A commit also returns the errors of the other queued statements.
func laneError(err error) error {
	message, mayBeQueued := sqlformat.PostgresMessage(err)
	isOwn := !mayBeQueued || strings.Contains(message, "lockstep_store")
	switch {
	case sqlformat.IsInvalidText(err) && strings.Contains(message, laneDiffersText):
		return fmt.Errorf("%w (%w)", errLaneDiffers, err)
	case isOwn && (sqlformat.IsMissingTable(err) || sqlformat.IsDenied(err)):
		return fmt.Errorf("%w: %w", ErrNoStoreTable, err)
	}
	return err
}

// storeTable implements storeguard.Table.
type storeTable struct{ b *Barrier }

func (t storeTable) write(ctx context.Context, statement string, args ...any) error {
	_, err := t.b.db.ExecContext(ctx, statement, args...)
	return t.b.storeError("write", err)
}

// addRow does nothing if the row exists.
func (t storeTable) addRow(ctx context.Context, name string, count int64, detail string) error {
	return t.write(ctx, t.b.insertNew("store (name, commits, written_ms, detail)", t.b.tuples(1, 4)), name, count, 0, detail)
}

// Read implements storeguard.Table.
func (t storeTable) Read(ctx context.Context, lanes []string) (storeguard.State, error) {
	return t.b.readStore(ctx, Reading(t.b.db), lanes)
}

// ReplaceIdentity implements storeguard.Table.
func (t storeTable) ReplaceIdentity(ctx context.Context, was storeguard.State, next storecheck.Identity) error {
	detail, err := json.Marshal(next)
	if err != nil {
		return err
	}
	// Every backup that has this identity then has the time too, even if the participant never cleans again.
	cleaned, err := t.b.Cleaned(ctx)
	if err == nil && cleaned {
		err = t.addRow(ctx, keptSinceRow, time.Now().UnixMilli(), "")
	}
	if err != nil {
		return err
	}
	if was.Stored == "" {
		return t.addRow(ctx, identityRow, next.Generation, string(detail))
	}
	a := t.b.dialect.arg
	return t.write(ctx, "UPDATE "+t.b.storeTable.Name+" SET commits = "+a(1)+", detail = "+a(2)+" WHERE name = "+a(3)+" AND detail = "+a(4),
		next.Generation, string(detail), identityRow, was.Stored)
}

// LeaveToken implements storeguard.Table.
func (t storeTable) LeaveToken(ctx context.Context, token string) error {
	return t.addRow(ctx, token, 1, "")
}

// RequireWritable implements storeguard.Table.
func (t storeTable) RequireWritable(ctx context.Context) error {
	return t.write(ctx, "UPDATE "+t.b.storeTable.Name+" SET commits = commits WHERE 1 = 0")
}

// LastWritten implements storeguard.Table.
func (t storeTable) LastWritten(ctx context.Context) (millis int64, err error) {
	err = Reading(t.b.db).QueryRowContext(ctx, "SELECT coalesce(max(written_ms), 0) FROM "+t.b.storeTable.Name).Scan(&millis)
	return millis, t.b.storeError("read", err)
}

// Witness implements storeguard.Table.
func (t storeTable) Witness(ctx context.Context) error {
	return (&cleaning{b: t.b}).inTx(ctx, func(*sql.Tx) error { return nil })
}

// startKeptSince must precede this release's first floor, so that a floor without the row is always an older release's.
//
// That release's retention is unknown, so it may have deleted any row written until now. The row is added only once,
// so later branches are not in doubt.
func (t storeTable) startKeptSince(ctx context.Context, now time.Time) error {
	cleaned, err := t.b.Cleaned(ctx)
	if err != nil {
		return err
	}
	var millis int64
	if cleaned {
		millis = now.UnixMilli()
	}
	if err := t.addRow(ctx, keptSinceRow, millis, ""); !errors.Is(err, ErrNoStoreTable) {
		return err
	}
	return nil
}

// raiseKeptSince must precede the deletion of rows by age. A database without the table is never recovered, so it needs no record.
func (t storeTable) raiseKeptSince(ctx context.Context, cutoff time.Time) error {
	a, millis := t.b.dialect.arg, cutoff.UnixMilli()
	err := t.addRow(ctx, keptSinceRow, millis, "")
	if err == nil {
		err = t.write(ctx, "UPDATE "+t.b.storeTable.Name+" SET commits = "+a(1)+" WHERE name = "+a(2)+" AND commits < "+a(3), millis, keptSinceRow, millis)
	}
	if errors.Is(err, ErrNoStoreTable) {
		return nil
	}
	return err
}

// KeptSince returns, for the branches whose gids have no time, the Unix time in milliseconds before which Clean may have deleted rows.
func (b *Barrier) KeptSince(ctx context.Context, branches []BranchKey) (map[BranchKey]int64, error) {
	found, err := storeTable{b}.Read(ctx, []string{keptSinceRow})
	if err != nil && !errors.Is(err, ErrNoStoreTable) {
		return nil, err
	}
	since, recorded := found.Lanes[keptSinceRow]
	switch cleaned, err := b.Cleaned(ctx); {
	case err != nil:
		return nil, err
	case cleaned && !recorded: // An older release leaves only a floor. It may have deleted any row; see startKeptSince.
		since = time.Now().UnixMilli()
	case cleaned: // It may also have run again after a rollback. 0 would say that no row was ever deleted.
		since = max(since, 1)
	}
	millis := map[BranchKey]int64{}
	for _, k := range branches {
		if _, timed := slot.TimeOf(k.Gid); !timed {
			millis[k] = since
		}
	}
	return millis, nil
}
