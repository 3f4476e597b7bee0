package journal

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// This file serves the loops that poll the tables of positions. Such a table has a row for each slot, so reading it every second
// would keep an idle region busy. A result may miss an edit by SQL for up to rereadAfter: do not use it to prove anything.

const rereadAfter = 30 * time.Second

// polledTables has the last result for each table.
type polledTables struct {
	marks     polled[[]Mark]
	published polled[[]Mark]
	applied   polled[map[[2]int]uint64]
}

type polled[T any] struct {
	mu     sync.Mutex
	sums   [3]int64
	value  T
	readAt time.Time
}

// get returns the last result if the three sums of the table are unchanged, and otherwise reads it.
// The sums are read first, so a change between the two statements causes another read at the next call.
func (p *polled[T]) get(ctx context.Context, j *database, sumsQuery string, read func(context.Context) (T, error)) (value T, err error) {
	var sums [3]int64
	if err := j.read.QueryRowContext(ctx, sumsQuery).Scan(&sums[0], &sums[1], &sums[2]); err != nil {
		return value, fmt.Errorf("check the positions in the journal at %s for changes: %w", j.where, err)
	}
	p.mu.Lock()
	value, current := p.value, sums == p.sums && time.Since(p.readAt) < rereadAfter
	p.mu.Unlock()
	if current {
		return value, nil
	}
	if value, err = read(ctx); err != nil {
		return value, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sums = sums
	p.value = value
	p.readAt = time.Now()
	return value, nil
}

// positionSums weighs each row by its slot in the last sum, so that a cut in one slot cannot hide progress in another.
const positionSums = "SELECT count(*), coalesce(sum(seq), 0), coalesce(sum(seq % 1000003 * (slot + 1)), 0) FROM "

// PollMarks is Marks for a polling loop. The caller must not change the result.
func (j *database) PollMarks(ctx context.Context) ([]Mark, error) {
	const sums = "SELECT count(*), coalesce(sum(seq + frozen + bounded + length(stopped)), 0), coalesce(sum(updated_at % 1000003), 0) FROM lockstep_watermark"
	return j.polled.marks.get(ctx, j, sums, j.Marks)
}

// PollPublished is Published for a polling loop. origin must be the journal's region. The caller must not change the result.
func (j *database) PollPublished(ctx context.Context, origin int) ([]Mark, error) {
	return j.polled.published.get(ctx, j, positionSums+"lockstep_published", func(ctx context.Context) ([]Mark, error) { return j.Published(ctx, origin) })
}

// PollApplied is Applied for a polling loop. The caller must not change the result.
func (j *database) PollApplied(ctx context.Context) (map[[2]int]uint64, error) {
	return j.polled.applied.get(ctx, j, positionSums+"lockstep_applied", j.Applied)
}
