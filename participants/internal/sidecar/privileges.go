package sidecar

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
	"github.com/lockstep-tx/lockstep/participants/internal/sqlformat"
)

// This file checks that the database user may write the team's tables. A missing privilege fails a confirm, which leaves its
// transaction half posted. It is a refusal if a branch needs it, and an obstacle if only an opening, a repair or a copy does.

func (c dataCheck) privileges(ctx context.Context) error {
	if c.dialect.Dialect == barrier.SQLite {
		return nil
	}
	updated := slices.DeleteFunc(slices.Clone(c.fields), func(f *field) bool { return f.CopyOnly })
	planned := slices.DeleteFunc(slices.Clone(updated), func(f *field) bool { return !c.mayBePlanned(f) })
	err := errors.Join(c.probeUpdate(ctx, Obstacle, updated), c.probeUpdate(ctx, Refusal, planned), c.probeInsert(ctx, Obstacle, c.sql, slices.Concat(c.key, c.fields), ""))
	for _, name := range slices.Sorted(maps.Keys(c.history)) {
		h, severity := c.history[name], Obstacle
		if c.mayAppendTo(name) {
			severity = Refusal
		}
		err = errors.Join(err, c.probeInsert(ctx, severity, h.sql, slices.Collect(maps.Values(h.fields)), h.skipExisting))
	}
	return err
}

// mayBePlanned reports whether a branch can change a column.
func (c *Config) mayBePlanned(f *field) bool {
	return f.Replaceable || f.isCounter() && c.needsApp() != "" || c.fileAddsTo(f.column)
}

func (c *Config) mayAppendTo(table string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(c.Branches)), func(t *template) bool { return t.isEmpty() || t.Append[table] != nil })
}

func (c dataCheck) probeUpdate(ctx context.Context, severity Severity, columns []*field) error {
	if len(columns) == 0 {
		return nil
	}
	unchanged := joinEach(columns, ", ", func(f *field) string { return f.quoted + " = " + f.quoted })
	return c.probe(ctx, severity, "UPDATE ON "+c.sql.SQL(), "UPDATE "+c.sql.SQL()+" SET "+unchanged+" WHERE 1 = 0")
}

// probeInsert takes the clause with which the real statement skips an existing row, because that needs further privileges.
func (c dataCheck) probeInsert(ctx context.Context, severity Severity, t *catalog.Table, columns []*field, skipExisting string) error {
	for _, column := range t.Columns {
		isGiven := slices.ContainsFunc(columns, func(f *field) bool { return f.sql == column })
		if column.DeniedSequence != "" && !isGiven {
			c.reportMissingGrant(severity, "USAGE ON SEQUENCE "+column.DeniedSequence)
		}
	}
	noRow := " SELECT NULL" + strings.Repeat(", NULL", len(columns)-1) + " FROM (SELECT 1) AS one WHERE 1 = 0"
	privileges := "INSERT"
	if skipExisting != "" {
		privileges = map[barrier.Dialect]string{barrier.PostgreSQL: "SELECT, INSERT", barrier.MySQL: "SELECT, INSERT, UPDATE"}[t.Dialect]
	}
	return c.probe(ctx, severity, privileges+" ON "+t.SQL(), insertInto(t, columns)+noRow+skipExisting)
}

// probe runs a statement that changes no row. A statement's trigger could, so it is rolled back.
func (c dataCheck) probe(ctx context.Context, severity Severity, grant, statement string) error {
	failure, err := c.withoutCommit(ctx, c.db, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, statement)
		return err
	})
	switch {
	case err != nil:
		return fmt.Errorf("check the privilege %s: %w", grant, err)
	case sqlformat.LacksPrivilege(failure):
		c.reportMissingGrant(severity, grant)
	case failure != nil:
		c.findings.add(Obstacle, "the privilege %s could not be checked: %v", grant, failure)
	}
	return nil
}

func (l *layout) reportMissingGrant(severity Severity, grant string) {
	text := "this database user lacks a privilege that the sidecar needs; as the owner, run: GRANT " + grant + " TO the sidecar's user"
	if slices.Contains(l.findings.AtLeast(Warning), text) {
		l.findings.raise(text, severity)
	} else {
		l.findings.add(severity, "%s", text)
	}
}

// findReadableHistory sets isReadable.
func (l *layout) findReadableHistory(ctx context.Context, db *sql.DB) error {
	for _, name := range slices.Sorted(maps.Keys(l.history)) {
		h := l.history[name]
		_, err := hasRow(ctx, barrier.Reading(db), "SELECT 1 FROM (SELECT * FROM "+h.sql.SQL()+") AS whole WHERE 1 = 0")
		if sqlformat.LacksPrivilege(err) {
			l.reportMissingGrant(Obstacle, "SELECT ON "+h.sql.SQL())
		} else if err != nil {
			return fmt.Errorf("read the history table %q: %w", name, err)
		}
		h.isReadable = err == nil
	}
	return nil
}

var errRollBack = errors.New("the transaction is not to be committed")

// withoutCommit runs work in a transaction that it rolls back. failure is the error of work, and err any other.
func (l *layout) withoutCommit(ctx context.Context, db *sql.DB, work func(tx *sql.Tx) error) (failure, err error) {
	err = l.dialect.InLimitedTx(ctx, db, func(tx *sql.Tx) error {
		failure = work(tx)
		return errRollBack
	})
	if errors.Is(err, errRollBack) {
		return failure, ctx.Err()
	}
	return nil, err
}
