package journal

import (
	"cmp"
	"context"

	"github.com/lockstep-tx/lockstep/region/workhealth"
)

// This file routes maintenance and health checks to the databases.

// OnServer reports whether the journal is on database servers and not in a SQLite file.
func (j *Journal) OnServer() bool { return j.all[0].OnServer() }

// Trim implements engine.Journal, with the limit for each database. It keeps the events that a peer has not acknowledged.
func (j *Journal) Trim(ctx context.Context, bodies, rows int64, limit int) (int, error) {
	found, err := gather(ctx, j, func(ctx context.Context, db *database) (int, error) { return db.Trim(ctx, bodies, rows, limit) })
	total := 0
	for _, trimmed := range found {
		total += trimmed
	}
	return total, err
}

// Batches returns each writer's counter in one of Databases.
func (j *Journal) Batches(ctx context.Context) (map[int64]int64, error) {
	return inOnly(ctx, j, func(ctx context.Context, db *database) (map[int64]int64, error) { return db.Batches(ctx) })
}

// DeleteBatches deletes the counters of the writers whose ids are below the given one.
func (j *Journal) DeleteBatches(ctx context.Context, below int64) error {
	return j.each(ctx, func(ctx context.Context, db *database) error { return db.DeleteBatches(ctx, below) })
}

// Turn returns the highest number given to SetTurn, or 0.
func (j *Journal) Turn(ctx context.Context) (int64, error) {
	return inOnly(ctx, j, func(ctx context.Context, db *database) (int64, error) { return db.Turn(ctx) })
}

// SetTurn stores the number of the stores' turn. An etcd with a higher number shows that the journal is outdated.
func (j *Journal) SetTurn(ctx context.Context, number int64) error {
	return j.each(ctx, func(ctx context.Context, db *database) error { return db.SetTurn(ctx, number) })
}

// CreateSearchIndex creates the index's table if it is missing.
func (j *Journal) CreateSearchIndex(ctx context.Context) error {
	return j.each(ctx, func(ctx context.Context, db *database) error { return db.CreateSearchIndex(ctx) })
}

// BuildSearchIndex indexes all full blocks of rows. Nothing may append to the journal meanwhile.
func (j *Journal) BuildSearchIndex(ctx context.Context) error {
	return j.each(ctx, func(ctx context.Context, db *database) error { return db.BuildSearchIndex(ctx) })
}

// UpdateSearchIndex indexes the rows of one of Databases up to the id settled, and returns the newest id.
// Pass that id to a later call, when appends that drew lower ids have committed.
func (j *Journal) UpdateSearchIndex(ctx context.Context, settled int64) (int64, error) {
	return inOnly(ctx, j, func(ctx context.Context, db *database) (int64, error) { return db.UpdateSearchIndex(ctx, settled) })
}

// AdvanceSequences repairs the sequences that are behind their tables, if the user may.
func (j *Journal) AdvanceSequences(ctx context.Context) error {
	return j.each(ctx, func(ctx context.Context, db *database) error { return db.AdvanceSequences(ctx) })
}

// RequirePrimary fails if a database is on a standby or a read-only replica, which may lag.
func (j *Journal) RequirePrimary(ctx context.Context) error {
	return j.each(ctx, func(ctx context.Context, db *database) error { return db.RequirePrimary(ctx) })
}

// DiagnoseStandbys warns if a failover of a database could lose acknowledged rows.
func (j *Journal) DiagnoseStandbys(ctx context.Context) (found Diagnosis) {
	for _, db := range j.covered {
		if found = db.DiagnoseStandbys(ctx); found.Fix == "" {
			continue
		}
		if db.count > 1 {
			found.Detail = db.title() + ": " + found.Detail
		}
		break
	}
	return found
}

// SlowWrites is Stall while real writes are slow, and "" otherwise.
func (j *Journal) SlowWrites() (first string) {
	for _, db := range j.covered {
		first = cmp.Or(first, db.SlowWrites())
	}
	return first
}

// Stall returns what a server has recently waited for, or "". It asks in the background, so call it repeatedly.
func (j *Journal) Stall() (first string) {
	for _, db := range j.covered {
		first = cmp.Or(first, db.Stall())
	}
	return first
}

// Fault returns nil unless a server keeps rejecting transactions.
func (j *Journal) Fault() (first *workhealth.Fault) {
	for _, db := range j.covered {
		first = cmp.Or(first, db.Fault())
	}
	return first
}
