package journal

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Batch counters are stored in lockstep_offset under origin -10, which is no region. The part column holds the writer's id.

// ErrBatchLost means that the journal lacks the writer's previous batch.
var ErrBatchLost = errors.New("the journal has lost an acknowledged batch")

// OnServer reports whether the journal is on a database server and not in a SQLite file.
func (j *database) OnServer() bool { return !j.d.single }

// AppendBatch appends rows and sets the writer's counter to number in the same SQL transaction. Numbers start at 1.
// If the counter is below acknowledged, the writer's last successful number, it writes nothing and returns ErrBatchLost.
func (j *database) AppendBatch(ctx context.Context, rows []engine.Row, writer, acknowledged, number int64) error {
	return j.appendWith(ctx, rows, func(ctx context.Context, j *database, batch []*engine.Row) error {
		return j.inTx(ctx, func(tx *sql.Tx) error {
			if acknowledged == 0 {
				if err := j.put(ctx, tx, "lockstep_offset (origin, part, next_offset)", "origin, part", "", [][]any{{-10, writer, 0}}); err != nil {
					return err
				}
			}
			updated, err := affected(tx.ExecContext(ctx,
				j.d.bind("UPDATE lockstep_offset SET next_offset = ? WHERE origin = -10 AND part = ? AND next_offset >= ? AND next_offset < ?"),
				number, writer, acknowledged, number))
			if err != nil {
				return err
			}
			if updated == 0 {
				return ErrBatchLost
			}
			return j.d.insertIn(sqlconn.Queued(ctx), j, tx, batch)
		})
	})
}

// Batches returns the counter of each writer.
func (j *database) Batches(ctx context.Context) (map[int64]int64, error) {
	counters, err := sqlrows.Map[int64, int64](ctx, j.read, "SELECT part, next_offset FROM lockstep_offset WHERE origin = -10")
	if err != nil {
		return nil, fmt.Errorf("read the batch counters of the journal at %s: %w", j.where, err)
	}
	return counters, nil
}

// ReadBatches is Batches without Open's migrations.
func ReadBatches(ctx context.Context, url string) (counters map[int64]int64, err error) {
	a, err := parseAddress(url)
	if err != nil {
		return nil, err
	}
	j := &database{where: a.where}
	if err = j.connect(ctx, a); err == nil {
		counters, err = j.Batches(ctx)
	}
	return counters, errors.Join(err, j.Close())
}

// DeleteBatches deletes the counters of the writers whose ids are below the given one.
func (j *database) DeleteBatches(ctx context.Context, below int64) error {
	_, err := j.write.ExecContext(ctx, j.d.bind("DELETE FROM lockstep_offset WHERE origin = -10 AND part < ?"), below)
	return err
}
