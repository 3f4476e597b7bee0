package journal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/lockstep-tx/lockstep/region/workhealth"
)

// This file reports and repairs failing writes.

// work has a tracker for each kind of write that payments need, so that the successes of one do not hide the failures of another.
type work struct {
	appends, applies workhealth.Tracker
	stall            workhealth.Stall
	// overdue counts the running writes that have taken slowWrite. overdueMillis is when the last such one ended.
	overdue, overdueMillis atomic.Int64
}

const slowWrite = 1500 * time.Millisecond

// begin times a write.
func (w *work) begin() (end func()) {
	timer := time.AfterFunc(slowWrite, func() { w.overdue.Add(1) })
	return func() {
		if !timer.Stop() {
			w.overdueMillis.Store(time.Now().UnixMilli())
			w.overdue.Add(-1)
		}
	}
}

// SlowWrites is Stall while real writes are slow, which a probe may not show. It returns "" otherwise.
func (j *database) SlowWrites() string {
	if j.work.overdue.Load() > 0 || time.Since(time.UnixMilli(j.work.overdueMillis.Load())) < 2*slowWrite {
		return j.Stall()
	}
	return ""
}

// Stall returns what the server has recently waited for, or "". It asks in the background, so call it repeatedly while writes fail.
func (j *database) Stall() string {
	queries := map[*dialect]workhealth.StallQuery{postgresDialect: workhealth.PostgresStall, mysqlDialect: workhealth.MySQLStall}
	return j.work.stall.Cause(j.read, queries[j.d], 0)
}

// Fault returns nil unless the server keeps rejecting this region's transactions, or those of the others.
func (j *database) Fault() *workhealth.Fault {
	return cmp.Or(j.work.appends.Fault(), j.work.applies.Fault())
}

// tablesWithSequence get their ids from a sequence on PostgreSQL. Logical replication copies their rows, but not that sequence.
var tablesWithSequence = []string{"lockstep_journal", "lockstep_divergence"}

// tableWithTakenID returns the table for which a failed write has drawn an id that is in use, or "".
func tableWithTakenID(err error) string {
	const uniqueViolation = "23505"
	e, ok := errors.AsType[*pgconn.PgError](err)
	if ok && e.Code == uniqueViolation && slices.Contains(tablesWithSequence, e.TableName) && e.ConstraintName == e.TableName+"_pkey" {
		return e.TableName
	}
	return ""
}

// sequenceMargin covers the ids that other writers draw during advanceSequence, so that it does not set the sequence back.
const sequenceMargin = 100_000

// advanceSequence moves a table's sequence past its highest id, if it is behind.
func (j *database) advanceSequence(ctx context.Context, table string, level slog.Level) error {
	sequence := "pg_get_serial_sequence('" + table + "', 'id')"
	statement := fmt.Sprintf("SELECT setval(%[1]s, highest + %[2]d) FROM (SELECT max(id) AS highest FROM %[3]s) t WHERE highest > coalesce(pg_sequence_last_value(%[1]s), 0)",
		sequence, sequenceMargin, table)
	result, err := j.write.ExecContext(ctx, statement)
	if err != nil {
		return fmt.Errorf("advance the id sequence of %s, which needs UPDATE on it: %w", table, err)
	}
	advanced, err := result.RowsAffected()
	if advanced > 0 {
		slog.Log(ctx, level, "an id sequence of the journal was behind its table, and was advanced", "table", table)
	}
	return err
}

// AdvanceSequences repairs the sequences that are behind their tables. New rows would otherwise get the ids of trimmed ones, and be listed as old.
// It does nothing without the privilege for that.
func (j *database) AdvanceSequences(ctx context.Context) error {
	return j.advanceSequences(ctx, slog.LevelWarn)
}

func (j *database) advanceSequences(ctx context.Context, level slog.Level) error {
	if j.d != postgresDialect {
		return nil
	}
	for _, table := range tablesWithSequence {
		if err := j.advanceSequence(ctx, table, level); err != nil && !j.d.noRight(err) {
			return err
		}
	}
	return nil
}
