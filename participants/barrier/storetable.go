package barrier

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file reads and writes lockstep_store. It has one row for the database's identity, and one for each lane; see package storecheck.
// Lanes are never deleted, because a witness that is away may ask for any of them.

// identityRow is the name of the row whose detail is the storecheck.Identity, and whose count is its generation.
const identityRow = "identity"

// migrateStore creates the table, unless the database user may not. Without it, the database is not checked.
func migrateStore(ctx context.Context, db *sql.DB, d dialect, kind Dialect) error {
	return migrateOptional(ctx, db, d, kind, format.ParticipantStore, "store",
		"name varchar(64) PRIMARY KEY, commits bigint NOT NULL, written_ms bigint NOT NULL, detail text NOT NULL")
}

// storeState is what one statement has read of the table.
type storeState struct {
	identity storecheck.Identity
	// detail is the identity as it is stored.
	detail string
	// lanes and writtenMillis are by lane.
	lanes, writtenMillis map[string]int64
	// server changes when the connection reaches another server, and on PostgreSQL also after a restart.
	server string
}

// readStore reads the identity and some lanes.
func (b *Barrier) readStore(ctx context.Context, q bulk.Querier, lanes []string) (storeState, error) {
	server := map[Dialect]string{SQLite: "''", PostgreSQL: "extract(epoch FROM pg_postmaster_start_time())::text", MySQL: "concat(@@hostname, ':', @@port)"}[b.kind]
	found := storeState{lanes: map[string]int64{}, writtenMillis: map[string]int64{}}
	query := "SELECT name, commits, written_ms, detail, " + server + " FROM " + b.storeTable.Name + " WHERE name " + bulk.Keys
	err := bulk.Select(ctx, q, b.storeTable, query, nil, append([]string{identityRow}, lanes...), func(rows *sql.Rows) error {
		var name, detail string
		var count, written int64
		if err := rows.Scan(&name, &count, &written, &detail, &found.server); err != nil {
			return err
		}
		if name != identityRow {
			found.lanes[name], found.writtenMillis[name] = count, written
			return nil
		}
		found.detail = detail
		if json.Unmarshal([]byte(detail), &found.identity) != nil {
			found.identity = storecheck.Identity{ID: "(unreadable)"}
		}
		return nil
	})
	if err != nil {
		return found, fmt.Errorf("read table %s: %w", b.storeTable.Name, err)
	}
	return found, nil
}

// lacksStoreTable reports whether err means that the table is missing, or that the database user may not use it.
func lacksStoreTable(err error) bool { return sqlformat.IsMissingTable(err) || sqlformat.IsDenied(err) }

// replaceIdentity stores next if the identity is still as it was read.
func (b *Barrier) replaceIdentity(ctx context.Context, was storeState, next storecheck.Identity) error {
	detail, err := json.Marshal(next)
	if err != nil {
		return err
	}
	a := b.dialect.arg
	if was.detail == "" {
		_, err = b.db.ExecContext(ctx, b.insertNew("store (name, commits, written_ms, detail)", b.tuples(1, 4)), identityRow, next.Generation, 0, string(detail))
	} else {
		_, err = b.db.ExecContext(ctx, "UPDATE "+b.storeTable.Name+" SET commits = "+a(1)+", detail = "+a(2)+" WHERE name = "+a(3)+" AND detail = "+a(4),
			next.Generation, string(detail), identityRow, was.detail)
	}
	if err != nil {
		return fmt.Errorf("write the identity to table %s: %w", b.storeTable.Name, err)
	}
	return nil
}

// raiseLane reports false if the lane does not have the count that this process committed last.
func (b *Barrier) raiseLane(ctx context.Context, tx *sql.Tx, l lane, nowMillis int64) (bool, error) {
	if l.count == 0 {
		return true, b.storeTable.Insert(ctx, tx, [][]any{{l.name, int64(1), nowMillis, ""}})
	}
	a := b.dialect.arg
	result, err := tx.ExecContext(ctx, "UPDATE "+b.storeTable.Name+" SET commits = commits + 1, written_ms = "+a(1)+" WHERE name = "+a(2)+" AND commits = "+a(3), nowMillis, l.name, l.count)
	if err != nil {
		return false, err
	}
	n, err := result.RowsAffected()
	return n == 1, err
}

// intactUntil returns the time of the last commit that a database is known to have.
//
// The process of a lane that lacks commits has not written since the loss, so that lane's time is from before it.
func (b *Barrier) intactUntil(ctx context.Context, found storeState, want storecheck.Position) (millis int64, _ error) {
	if found.identity.Mark != "" {
		return found.identity.IntactMillis, nil
	}
	lacking := maps.Clone(found.writtenMillis)
	maps.DeleteFunc(lacking, func(lane string, _ int64) bool { return found.lanes[lane] >= want.Lanes[lane] })
	if len(lacking) > 0 {
		return slices.Min(slices.Collect(maps.Values(lacking))), nil
	}
	if err := Reading(b.db).QueryRowContext(ctx, "SELECT coalesce(max(written_ms), 0) FROM "+b.storeTable.Name).Scan(&millis); err != nil {
		return 0, fmt.Errorf("read table %s: %w", b.storeTable.Name, err)
	}
	return millis, nil
}
