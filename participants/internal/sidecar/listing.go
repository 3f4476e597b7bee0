package sidecar

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// This file remembers the last file that has passed the check in this database. That tells a newly listed column from drift.

const createListing = "CREATE TABLE IF NOT EXISTS lockstep_listing (participant varchar(64) PRIMARY KEY, listing text NOT NULL)"

// listing is stored as JSON.
type listing struct {
	ID []string `json:"id"`
	// Columns has the SQL names by key. A column that the sidecar does not update has none.
	Columns  map[string][]string `json:"columns"`
	Branches []string            `json:"branches"`
	// Owner is the name of a file with tables.
	Owner string `json:"owner,omitempty"`
}

func (c *Config) owner() string {
	if c.isMember() {
		return c.file.Name
	}
	return ""
}

func (l *layout) listing(last *listing) listing {
	now := listing{ID: l.key.names(), Columns: map[string][]string{}, Branches: l.servedBranches(), Owner: l.owner()}
	for _, col := range l.columns {
		now.Columns[col.key] = nil
		if last != nil && !col.isStored() { // Until the column is dropped, a sidecar with the earlier file may start again.
			now.Columns[col.key] = slices.DeleteFunc(last.Columns[col.key], func(name string) bool { return l.sql.Column(name) == nil })
		}
	}
	for _, f := range l.fields {
		if !f.CopyOnly {
			now.Columns[f.key] = f.SQLNames
		}
	}
	return now
}

// readListing returns nil if there is none.
func (l *layout) readListing(ctx context.Context, db *sql.DB) (last *listing, _ error) {
	var text []byte
	err := db.QueryRowContext(ctx, l.dialect.Q("SELECT listing FROM lockstep_listing WHERE participant = ?"), l.Table).Scan(&text)
	if errors.Is(err, sql.ErrNoRows) || sqlformat.IsMissingTable(err) || sqlformat.IsDenied(err) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &last)
	}
	if err != nil {
		return nil, fmt.Errorf("read the row of %q in lockstep_listing: %w", l.Table, err)
	}
	return last, nil
}

func (l *layout) writeListing(ctx context.Context, db *sql.DB) error {
	last, err := l.readListing(ctx, db)
	if err != nil {
		return err
	}
	text, err := json.Marshal(l.listing(last))
	if err != nil {
		return err
	}
	dialect := bulk.Dialect{PostgreSQL: l.dialect.Dialect == barrier.PostgreSQL, MySQL: l.dialect.Dialect == barrier.MySQL}
	rows := bulk.Table{Dialect: dialect, Name: "lockstep_listing", Columns: []string{"participant", "listing"}, KeyColumns: 1}
	return sqldb.InTx(ctx, db, func(tx *sql.Tx) error { return rows.Upsert(ctx, tx, [][]any{{l.Table, string(text)}}) })
}

// migrate creates the tables of this file, of replaced.go and of guard.go. A user without those rights can still run the sidecar.
func (t *table) migrate(ctx context.Context) error {
	l := t.layout.Load()
	statements := []string{createListing, createReplaced(l.dialect)}
	if l.dialect.Dialect == barrier.SQLite {
		statements = append(statements, createWriter)
	}
	err := l.dialect.Migrate(ctx, t.db, statements...)
	if err == nil {
		err = l.writeListing(ctx, t.db)
	}
	if err == nil {
		_, err = t.db.ExecContext(ctx, "DELETE FROM lockstep_replaced WHERE 1 = 0")
	}
	t.keepsReplaced = err == nil
	if sqlformat.IsDenied(err) {
		t.log.Warn("the listed columns are not remembered, and replaced values are only logged; start the sidecar once as a user who may create tables, and grant access to lockstep_listing and lockstep_replaced", "err", err)
		return nil
	}
	return err
}
