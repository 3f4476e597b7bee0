package sidecar

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/participants/internal/catalog"
)

// This file runs the statements that write one row of a team's table, and checks that each has done so.
// A trigger, a rule or a policy can skip a write without an error. The other branches of the transaction would still be posted.

var errSkipped = fmt.Errorf("%w: the row lacks what was written, so a trigger, a rule or a row-level security policy has skipped or altered the write", errRejected)

// rowWrite is an INSERT or UPDATE of one row. Its arguments start with one for each column.
type rowWrite struct {
	table     *catalog.Table
	statement string
	columns   []*field
	args      []any
	// isUpdate has the row read again if the table has triggers. One that restores the old values still counts as a change.
	isUpdate bool
	// mayBeRejected means that the transaction must survive a value which the database does not take.
	mayBeRejected bool
	// orExists is a query that finds the row, for an insert that skips an existing one. orExistsArgs are its arguments.
	orExists     string
	orExistsArgs []any
	// isWritten is asked if the database counts no change. MySQL does not count an equal value, nor SQLite a write through a view.
	isWritten func() (bool, error)
}

// write returns errSkipped if the row is not as the statement should have left it.
func (l *layout) write(ctx context.Context, tx *sql.Tx, w rowWrite) (err error) {
	if l.dialect.Dialect == barrier.PostgreSQL && !w.mayBeRejected && !maySkipWrites(w.table) {
		return bulk.Exec(ctx, tx, l.ownStatement(w.failingUnlessCounted()), slices.Concat(w.args, w.orExistsArgs)...)
	}
	if isAmbiguous, err := w.hasAmbiguousTime(ctx, tx); err != nil {
		return err
	} else if isAmbiguous {
		w.statement = inUTC(w.statement)
	}
	var isChanged bool
	change := func() (err error) {
		isChanged, err = l.dialect.Change(ctx, tx, l.ownStatement(w.statement), w.args...)
		return err
	}
	if w.mayBeRejected {
		err = l.attempt(ctx, tx, change)
	} else {
		err = change()
	}
	if mayBeAltered := w.isUpdate && hasOwnTriggers(w.table); err != nil || isChanged && !mayBeAltered {
		return err
	}
	if isWritten, err := w.isWritten(); err != nil || isWritten {
		return err
	}
	return errSkipped
}

func isOwnTrigger(name string) bool { return !strings.HasPrefix(name, guardPrefix) }

func maySkipWrites(t *catalog.Table) bool {
	return t.RowSecurity || slices.ContainsFunc(t.Interceptors, isOwnTrigger)
}

func hasOwnTriggers(t *catalog.Table) bool {
	return slices.ContainsFunc(t.Interceptors, isOwnTrigger) || slices.ContainsFunc(t.Triggers, isOwnTrigger)
}

// failingUnlessCounted has PostgreSQL check the count, because the statement may be sent together with the commit.
// It fails only for a policy or trigger that is newer than the layout. The repeat after the next refresh lets the row wait.
func (w rowWrite) failingUnlessCounted() string {
	isDone := "count(*) = 1"
	if w.orExists != "" {
		isDone += " OR EXISTS (" + w.orExists + ")"
	}
	return "WITH lockstep_written AS (" + w.statement + " RETURNING 1) SELECT CASE WHEN " + isDone +
		" THEN 1 ELSE CAST('the statement has changed ' || count(*) || ' rows instead of one' AS integer) END FROM lockstep_written"
}

// hasAmbiguousTime reports whether a time for a MySQL TIMESTAMP column would become another one in the session's zone.
// Only such a statement runs in UTC, because the zone also decides what the defaults of DATETIME columns store.
func (w rowWrite) hasAmbiguousTime(ctx context.Context, tx *sql.Tx) (bool, error) {
	const changesOnTheWay = "SELECT 1 FROM DUAL WHERE CONVERT_TZ(CONVERT_TZ(?, '+00:00', @@session.time_zone), @@session.time_zone, '+00:00') <> CAST(? AS DATETIME(6))"
	for i, f := range w.columns {
		if !f.isMySQLTimestamp() || f.Type == textType || w.args[i] == nil {
			continue
		}
		if isAmbiguous, err := hasRow(ctx, tx, changesOnTheWay, w.args[i], w.args[i]); err != nil {
			return false, fmt.Errorf("convert the time for %s: %w", f.name, err)
		} else if isAmbiguous {
			return true, nil
		}
	}
	return false, nil
}

// inUTC sets the time zone for one statement, in the spellings of both MariaDB and MySQL.
func inUTC(statement string) string {
	verb, rest, _ := strings.Cut(statement, " ")
	return "/*M! SET STATEMENT time_zone = '+00:00' FOR */ " + verb + " /*+ SET_VAR(time_zone = '+00:00') */ " + rest
}
