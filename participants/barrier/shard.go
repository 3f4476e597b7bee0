package barrier

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/region/format"
)

// This file stores a database's position among the databases of one participant. branch.OpenShards uses it.

// ErrAssignment means that a database is not the one that was recorded for its slots.
var ErrAssignment = errors.New("the databases do not match their recorded assignment")

// Shard is the position of a database. It never changes.
type Shard struct {
	// Count is 0 in a database that has no barrier yet.
	Index, Count int
	// Nonce identifies the database. Set identifies the whole list, and is empty until every database has a nonce.
	Nonce, Set string
}

func (b *Barrier) shardTable() string {
	return strings.TrimSuffix(b.dialect.fence(), "fence") + "shard"
}

// dataName is an SQL expression for the name of the participant's own database, where the barrier's tables are outside it.
func (b *Barrier) dataName() string {
	if b.kind == MySQL {
		return "coalesce(DATABASE(), '')"
	}
	return "''"
}

// Shard returns the database's position. It returns ErrAssignment for a database that was used on its own.
func (b *Barrier) Shard(ctx context.Context) (s Shard, err error) {
	db := Reading(b.db)
	// The fences are created after the position, so they are read before it.
	var fences int
	if err := db.QueryRowContext(ctx, "SELECT count(*) FROM "+b.dialect.fence()+" WHERE slot = 0").Scan(&fences); err != nil && !sqlformat.IsMissingTable(err) {
		return s, fmt.Errorf("read the fences: %w", err)
	}
	var recorded, current string
	err = db.QueryRowContext(ctx, "SELECT shard_index, shard_count, nonce, set_id, data_name, "+b.dataName()+" FROM "+b.shardTable()).
		Scan(&s.Index, &s.Count, &s.Nonce, &s.Set, &recorded, &current)
	missing := errors.Is(err, sql.ErrNoRows) || sqlformat.IsMissingTable(err)
	switch {
	case missing && fences > 0:
		return s, fmt.Errorf("%w: it was set up as a participant's only database, and cannot be split", ErrAssignment)
	case missing:
		return s, nil
	case err != nil:
		return s, fmt.Errorf("read table %s: %w", b.shardTable(), err)
	case recorded != current:
		return s, fmt.Errorf("%w: this server's barrier belongs to database %q, not %q; use one MySQL or MariaDB server for each", ErrAssignment, recorded, current)
	}
	return s, nil
}

// AssignShard records a position, unless the database has one.
func (b *Barrier) AssignShard(ctx context.Context, index, count int) error {
	create := "CREATE TABLE IF NOT EXISTS " + b.shardTable() + ` (id int PRIMARY KEY, shard_index int NOT NULL, shard_count int NOT NULL,
		nonce varchar(64) NOT NULL, set_id varchar(64) NOT NULL, data_name varchar(64) NOT NULL)`
	into := fmt.Sprintf("INTO %s VALUES (1, %d, %d, '%s', '', %s)", b.shardTable(), index, count, rand.Text(), b.dataName())
	schema, _, _ := strings.Cut(b.shardTable(), ".")
	statements := []string{create, "INSERT " + into + " ON CONFLICT DO NOTHING"}
	switch b.kind {
	case PostgreSQL: // The lock serializes concurrent creation.
		statements[0] = "DO $$ BEGIN PERFORM pg_advisory_xact_lock(7233182, 3); CREATE SCHEMA IF NOT EXISTS " + schema + "; " + create + "; END $$"
	case MySQL:
		statements = []string{"CREATE DATABASE IF NOT EXISTS " + schema + " DEFAULT CHARACTER SET utf8mb4", create, "INSERT IGNORE " + into}
	case SQLite:
	}
	for _, statement := range statements {
		if _, err := b.db.ExecContext(ctx, statement); err != nil {
			return sqlformat.ExplainDenied(fmt.Errorf("write table %s: %w", b.shardTable(), err))
		}
	}
	return nil
}

// CompleteShard records Shard.Set, unless the database has one.
func (b *Barrier) CompleteShard(ctx context.Context, set string) error {
	if _, err := b.db.ExecContext(ctx, "UPDATE "+b.shardTable()+" SET set_id = "+b.dialect.arg(1)+" WHERE set_id = ''", set); err != nil {
		return fmt.Errorf("write table %s: %w", b.shardTable(), err)
	}
	return nil
}

// MigrateShard is Migrate for a database that has a position. It raises the format version, so that Migrate and CheckFormat
// refuse the database in every release.
func (b *Barrier) MigrateShard(ctx context.Context) error {
	marker := markerTable(b.db, b.dialect, b.kind)
	if err := marker.Migrate(ctx, format.ShardBarrier, func() error { return migrateTables(ctx, b.db, b.dialect, b.kind) }); err != nil {
		return sqlformat.ExplainDenied(err)
	}
	if err := marker.Raise(ctx, format.ShardBarrier); err != nil {
		return sqlformat.ExplainDenied(err)
	}
	return migrateOptionalTables(ctx, b.db, b.dialect, b.kind)
}

// explainShard replaces the format error that one of several databases causes when it is opened on its own.
func explainShard(ctx context.Context, db *sql.DB, d dialect, kind Dialect, err error) error {
	if !errors.Is(err, format.ErrNewer) {
		return err
	}
	s, unreadable := (&Barrier{db: db, dialect: d, kind: kind}).Shard(ctx)
	if unreadable != nil || s.Count == 0 {
		return err
	}
	return fmt.Errorf("%w: this is database %d of %d; nothing was changed; list all of them in their original order (see docs/scaling.md)", ErrAssignment, s.Index, s.Count)
}
