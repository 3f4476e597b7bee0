package journal

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file routes the reads and writes of transactions to their databases.

// OnAppend tells f of everything that this Journal's appends have made durable, in their goroutines.
// f must not wait or keep the slices. It replaces an earlier f.
func (j *Journal) OnAppend(f func(rows []engine.Row, events []record.Event)) { j.appended.Store(&f) }

// notify reports the rows and events that err does not concern, and returns err.
func (j *Journal) notify(rows []engine.Row, events []record.Event, err error) error {
	if err != nil {
		rows = slices.DeleteFunc(slices.Clone(rows), func(row engine.Row) bool { return slot.ErrorFor(err, slotOfRow(row)) != nil })
		events = slices.DeleteFunc(slices.Clone(events), func(e record.Event) bool { return slot.ErrorFor(err, e.Slot) != nil })
	}
	if f := j.appended.Load(); f != nil && len(rows)+len(events) > 0 {
		(*f)(rows, events)
	}
	return err
}

// Append implements engine.Journal. It retries deadlocks and serialization errors.
func (j *Journal) Append(ctx context.Context, rows []engine.Row) error {
	parts, used := divide(j, rows, slotOfRow)
	return j.notify(rows, nil, used.each(ctx, func(ctx context.Context, db *database) error { return db.Append(ctx, parts[db.index]) }))
}

// AppendEvents implements engine.Journal.
func (j *Journal) AppendEvents(ctx context.Context, events []record.Event) error {
	parts, used := divide(j, events, slotOfEvent)
	return j.notify(nil, events, used.each(ctx, func(ctx context.Context, db *database) error { return db.AppendEvents(ctx, parts[db.index]) }))
}

// BatchNumber has the arguments of AppendBatch for one database.
type BatchNumber struct{ Writer, Acknowledged, Number int64 }

// AppendBatch appends rows to a journal's only database, and sets the writer's counter to number in the same SQL transaction.
// If the counter is below acknowledged, the writer's last successful number, it writes nothing and returns ErrBatchLost.
func (j *Journal) AppendBatch(ctx context.Context, rows []engine.Row, writer, acknowledged, number int64) error {
	return j.AppendBatches(ctx, rows, []BatchNumber{{writer, acknowledged, number}})
}

// AppendBatches is AppendBatch with a number for each database. A database that gets no row keeps its counter.
func (j *Journal) AppendBatches(ctx context.Context, rows []engine.Row, numbers []BatchNumber) error {
	if len(numbers) != len(j.all) {
		return fmt.Errorf("%d batch numbers for a journal with %d databases", len(numbers), len(j.all))
	}
	parts, used := divide(j, rows, slotOfRow)
	return j.notify(rows, nil, used.each(ctx, func(ctx context.Context, db *database) error {
		batch := numbers[db.index]
		return db.AppendBatch(ctx, parts[db.index], batch.Writer, batch.Acknowledged, batch.Number)
	}))
}

// Get implements engine.Journal. A damaged row is record.ErrCorrupt.
func (j *Journal) Get(ctx context.Context, gid txn.Gid) (*record.Tx, error) {
	return use(ctx, j.of(slotOfGid(gid)), func(ctx context.Context, db *database) (*record.Tx, error) { return db.Get(ctx, gid) })
}

// Row returns a transaction's row as it is stored, or nil.
func (j *Journal) Row(ctx context.Context, gid txn.Gid) (*engine.Row, error) {
	return use(ctx, j.of(slotOfGid(gid)), func(ctx context.Context, db *database) (*engine.Row, error) { return db.Row(ctx, gid) })
}

// GetAll is Get for many transactions. It leaves out the unknown ones.
func (j *Journal) GetAll(ctx context.Context, gids []string) (map[string]*record.Tx, error) {
	parts, used := divide(j, gids, slotOfGid)
	found, err := gather(ctx, used, func(ctx context.Context, db *database) (map[string]*record.Tx, error) {
		return db.GetAll(ctx, parts[db.index])
	})
	return union(found, slotOfGid), err
}

// Finishes returns the finish events of those transactions that have one.
func (j *Journal) Finishes(ctx context.Context, gids []string) (map[string]Finish, error) {
	parts, used := divide(j, gids, slotOfGid)
	found, err := gather(ctx, used, func(ctx context.Context, db *database) (map[string]Finish, error) {
		return db.Finishes(ctx, parts[db.index])
	})
	return union(found, slotOfGid), err
}

// Contradicted implements engine.Journal. Only a row that its chains prove counts.
func (j *Journal) Contradicted(ctx context.Context, closed map[txn.Gid][]byte) ([]txn.Gid, error) {
	parts, used := divideMap(j, closed, slotOfGid)
	found, err := gather(ctx, used, func(ctx context.Context, db *database) ([]txn.Gid, error) {
		return db.Contradicted(ctx, parts[db.index])
	})
	return slices.Sorted(slices.Values(slices.Concat(found...))), err
}

// Gids implements engine.Journal. It sees at least the rows that were acknowledged before the call.
func (j *Journal) Gids(ctx context.Context, each func(txn.Gid)) error {
	return j.inTurn(ctx, func(ctx context.Context, db *database) error { return db.Gids(ctx, each) })
}

// SlotGids reads the gids of slot n in pages. It holds no connection while page runs.
func (j *Journal) SlotGids(ctx context.Context, n int, page func([]txn.Gid)) error {
	return j.of(n).run(ctx, func(ctx context.Context, db *database) error { return db.SlotGids(ctx, n, page) })
}

// SlotExceeds reports whether slot n has more than some rows.
func (j *Journal) SlotExceeds(ctx context.Context, n, rows int) (bool, error) {
	return use(ctx, j.of(n), func(ctx context.Context, db *database) (bool, error) { return db.SlotExceeds(ctx, n, rows) })
}

// DecidedBefore returns the slots' unfinished transactions that were decided before a time in Unix milliseconds.
func (j *Journal) DecidedBefore(ctx context.Context, slots []int, before int64) ([]txn.Gid, error) {
	parts, used := divide(j, slots, slotItself)
	return concat(gather(ctx, used, func(ctx context.Context, db *database) ([]txn.Gid, error) {
		return db.DecidedBefore(ctx, parts[db.index], before)
	}))
}

// UnfinishedIn is Unfinished for many slots. A slot with an unreadable record is in damaged and not in left.
func (j *Journal) UnfinishedIn(ctx context.Context, slots []int) (left map[int][]Left, damaged map[int]error, err error) {
	parts, used := divide(j, slots, slotItself)
	left, damaged = map[int][]Left{}, map[int]error{}
	err = used.inTurn(ctx, func(ctx context.Context, db *database) error {
		open, unreadable, err := db.UnfinishedIn(ctx, parts[db.index])
		maps.Copy(left, open)
		maps.Copy(damaged, unreadable)
		return err
	})
	return left, damaged, err
}

// Overrule records that a settlement has committed an aborted transaction. A repeat changes nothing.
func (j *Journal) Overrule(ctx context.Context, committed *record.Tx) error {
	return j.of(slotOfGid(committed.State.Gid)).run(ctx, func(ctx context.Context, db *database) error { return db.Overrule(ctx, committed) })
}

// Overruling returns the encoded record that Overrule has stored for a transaction, or nil.
func (j *Journal) Overruling(ctx context.Context, gid txn.Gid) ([]byte, error) {
	return use(ctx, j.of(slotOfGid(gid)), func(ctx context.Context, db *database) ([]byte, error) { return db.Overruling(ctx, gid) })
}

// Overruled lists the transactions whose abort a settlement has overruled. The list is not nil.
func (j *Journal) Overruled(ctx context.Context) ([]string, error) {
	found, err := gather(ctx, j, func(ctx context.Context, db *database) ([]string, error) { return db.Overruled(ctx) })
	return append([]string{}, slices.Concat(found...)...), err
}

// Sound reports whether a row's events continue this journal's chains, and its columns match its bodies.
func (j *Journal) Sound(ctx context.Context, r *engine.Row) (bool, error) {
	return use(ctx, j.of(slotOfGid(r.Gid)), func(ctx context.Context, db *database) (bool, error) { return db.Sound(ctx, r) })
}

// Restore inserts or replaces the rows that are Sound together, and returns the others.
func (j *Journal) Restore(ctx context.Context, rows ...*engine.Row) ([]*engine.Row, error) {
	// A repair first sends its row alone, and learns which key or upgrade it needs. In a group, an unreadable row must not stop the others.
	if len(rows) == 1 {
		if err := formatError(rows[0]); err != nil {
			return nil, err
		}
	}
	parts, used := divide(j, rows, func(r *engine.Row) int { return slotOfGid(r.Gid) })
	return concat(gather(ctx, used, func(ctx context.Context, db *database) ([]*engine.Row, error) {
		return db.Restore(ctx, parts[db.index]...)
	}))
}
