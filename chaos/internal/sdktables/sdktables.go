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

	"github.com/lockstep-tx/lockstep/chaos/internal/accounttable"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Tables are one region's tables.
type Tables struct {
	db        *sql.DB
	dialect   sqldb.Dialect
	names     *strings.Replacer
	accounts  accounttable.Table
	scale     int
	hasHeld   bool
	isAdopted func(account string) bool
}

// Open returns the tables of p in db, and drops the guard that would reject their alteration. Read leaves the adopted accounts out.
func Open(ctx context.Context, db *sql.DB, d sqldb.Dialect, barrierSchema string, p *proc.Participant, isAdopted func(account string) bool) (Tables, error) {
	suffix := ".barrier"
	if d.Dialect == barrier.SQLite {
		suffix = "_barrier"
	}
	t := Tables{db: db, dialect: d, scale: p.Scale, hasHeld: p.Replicated.Held != "", isAdopted: isAdopted}
	available, held := "", "0"
	err := t.snapshot(ctx, func(tx *sql.Tx) (err error) {
		if t.accounts, err = accounttable.Find(ctx, tx, d.Dialect == barrier.PostgreSQL, p.Replicated.Table, p.Replicated.ID); err != nil {
			return err
		}
		if available, err = t.accounts.Column(p.Replicated.Available); err == nil && t.hasHeld {
			held, err = t.accounts.Column(p.Replicated.Held)
		}
		return err
	})
	if err != nil {
		return t, fmt.Errorf("participant.replicated: %w", err)
	}
	t.names = strings.NewReplacer("{barrier}", cmp.Or(barrierSchema, barrier.DefaultSchema)+suffix,
		"{accounts}", t.accounts.Name, "{id}", t.accounts.Account(), "{available}", available, "{held}", held)
	return t, t.dropGuard(ctx)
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
	if err := sqlrows.Each(ctx, tx, query, nil, scan); err != nil {
		return fmt.Errorf("%s: %w", query, err)
	}
	return nil
}
