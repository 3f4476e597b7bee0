// Package sqlformat keeps format versions in a SQL table with one row per format.
package sqlformat

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"strconv"

	"github.com/lockstep-tx/lockstep/region/format"
)

// Table is a marker table. It need not exist yet.
type Table struct {
	DB *sql.DB
	// Name may include a schema.
	Name string
	// PostgreSQL and MySQL select the dialect. With neither, it is SQLite.
	PostgreSQL, MySQL bool
}

// Check checks the marker of f without writing. A missing table or row passes.
func (t Table) Check(ctx context.Context, f format.Format) error {
	_, err := t.check(ctx, f)
	return err
}

// Migrate checks the marker of f, runs migrate, and adds the marker if it is missing.
// If the user may not write the marker, the data stays unmarked, which also means version 1.
func (t Table) Migrate(ctx context.Context, f format.Format, migrate func() error) error {
	marked, err := t.check(ctx, f)
	if err != nil {
		return err
	}
	if err := migrate(); err != nil || marked {
		return err
	}
	if err := t.mark(ctx, f); err != nil && !IsDenied(err) {
		return fmt.Errorf("write the format version of %s to table %s: %w", f.Title, t.Name, err)
	}
	return nil
}

func (t Table) check(ctx context.Context, f format.Format) (marked bool, err error) {
	var marker string
	err = t.DB.QueryRowContext(ctx, "SELECT version FROM "+t.Name+" WHERE name = "+t.placeholder(), f.Name).Scan(&marker)
	switch {
	case errors.Is(err, sql.ErrNoRows), IsMissingTable(err):
		return false, nil
	case t.MySQL && IsDenied(err):
		// MySQL gives a user with per-table grants this error whether or not the table exists.
		WarnUnchecked(f, t.Name)
		return false, nil
	case IsDenied(err):
		return false, fmt.Errorf("%w of table %s: %w; nothing was changed; give this user the grants that lockstep-participants migrate prints (docs/databases.md)", format.ErrMarker, t.Name, err)
	case err != nil:
		return false, f.Unreadable("table "+t.Name, err)
	}
	t.remember(f, marker)
	return true, f.CheckText("table "+t.Name, marker)
}

// WarnUnchecked logs that the database user's grants hide the marker of f.
func WarnUnchecked(f format.Format, table string) {
	slog.Warn("the format version was not checked; grant this database user SELECT on the table", "store", f.Title, "table", table)
}

func (t Table) mark(ctx context.Context, f format.Format) error {
	create := "CREATE TABLE IF NOT EXISTS " + t.Name + " (name varchar(64) PRIMARY KEY, version int NOT NULL)"
	if t.PostgreSQL {
		// The lock serializes concurrent creation. The grant lets users with per-table grants check the version.
		create = "DO $$ BEGIN PERFORM pg_advisory_xact_lock(7233182, 2); " + create + "; GRANT SELECT ON " + t.Name + " TO PUBLIC; END $$"
	}
	if _, err := t.DB.ExecContext(ctx, create); err != nil {
		return err
	}
	return t.insert(ctx, f)
}

// insert adds the marker of unmarked data, unless there is one.
func (t Table) insert(ctx context.Context, f format.Format) error {
	into := fmt.Sprintf("INTO %s (name, version) VALUES (%s, %d)", t.Name, t.placeholder(), format.Unmarked)
	insert := "INSERT " + into + " ON CONFLICT DO NOTHING"
	if t.MySQL {
		insert = "INSERT IGNORE " + into
	}
	_, err := t.DB.ExecContext(ctx, insert, f.Name)
	if isSerializationFailure(err) {
		// Above READ COMMITTED, PostgreSQL reports a concurrent insert of the same row this way.
		_, err = t.DB.ExecContext(ctx, insert, f.Name)
	}
	if err == nil {
		t.remember(f, strconv.Itoa(format.Unmarked))
	}
	return err
}

func (t Table) placeholder() string {
	if t.PostgreSQL {
		return "$1"
	}
	return "?"
}
