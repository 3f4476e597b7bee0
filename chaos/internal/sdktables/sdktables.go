// Package sdktables reads and alters, by SQL, the tables of a participant built on participants/replicated.
// It does not import that package, so the drift sweep's verdict is independent of the code under test.
package sdktables

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
)

// Tables are one region's tables.
type Tables struct {
	db      *sql.DB
	dialect sqldb.Dialect
	names   *strings.Replacer
}

// New returns the tables in db. The names in accounts must have passed proc.Participant.Valid.
func New(db *sql.DB, d sqldb.Dialect, barrierSchema string, accounts proc.AccountTable) Tables {
	suffix := ".barrier"
	if d.Dialect == barrier.SQLite {
		suffix = "_barrier"
	}
	return Tables{db, d, strings.NewReplacer("{barrier}", cmp.Or(barrierSchema, barrier.DefaultSchema)+suffix,
		"{accounts}", accounts.Table, "{id}", accounts.ID, "{available}", accounts.Available, "{held}", accounts.Held)}
}

type statement struct {
	text string
	args []any
}

func stmt(text string, args ...any) statement { return statement{text, args} }

// exec runs statements in one transaction. Each must change exactly one row.
func (t Tables) exec(ctx context.Context, statements ...statement) error {
	return sqldb.InTx(ctx, t.db, func(tx *sql.Tx) error {
		for _, s := range statements {
			changed, err := t.dialect.Change(ctx, tx, t.names.Replace(s.text), s.args...)
			if err != nil || !changed {
				return fmt.Errorf("%s: %w", s.text, cmp.Or(err, errors.New("no row changed")))
			}
		}
		return nil
	})
}

// snapshot runs read in one consistent read transaction.
func (t Tables) snapshot(ctx context.Context, read func(*sql.Tx) error) error {
	tx, err := t.dialect.BeginRead(ctx, t.db)
	if err != nil {
		return err
	}
	return errors.Join(read(tx), tx.Rollback())
}

func (t Tables) each(ctx context.Context, tx *sql.Tx, query string, scan func(*sql.Rows) error) error {
	query = t.names.Replace(query)
	rows, err := tx.QueryContext(ctx, query)
	if err != nil {
		return fmt.Errorf("%s: %w", query, err)
	}
	for err == nil && rows.Next() {
		err = scan(rows)
	}
	return errors.Join(err, rows.Err(), rows.Close())
}
