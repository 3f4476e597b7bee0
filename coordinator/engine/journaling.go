package engine

import (
	"context"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/mutant"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// rowQueue holds rows on their way to the journal, one per transaction: a finish takes the place of its decision.
type rowQueue struct {
	mu     sync.Mutex
	order  []txn.Gid
	rows   map[txn.Gid]Row
	since  map[txn.Gid]time.Time
	signal chan struct{}
	taken  time.Time // when rows were last given
	now    bool      // flush without waiting for company
}

func newRowQueue() *rowQueue {
	return &rowQueue{rows: map[txn.Gid]Row{}, since: map[txn.Gid]time.Time{}, signal: make(chan struct{}, 1)}
}

func (q *rowQueue) put(rows []Row) {
	now := time.Now()
	q.mu.Lock()
	for _, row := range rows {
		if _, ok := q.rows[row.Gid]; !ok {
			q.order = append(q.order, row.Gid)
			q.since[row.Gid] = now
		}
		q.rows[row.Gid] = row
	}
	q.mu.Unlock()
	q.wake()
}

func (q *rowQueue) wake() {
	select {
	case q.signal <- struct{}{}:
	default:
	}
}

func (q *rowQueue) flushNow() {
	q.mu.Lock()
	q.now = true
	q.mu.Unlock()
	q.wake()
}

func (q *rowQueue) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.order)
}

// take gives the rows whose turn it is, at most limit, when the oldest has waited for delay. Where many come a turn is twice as
// long, as what one costs (here, at the broker and in every other region) hardly grows with its rows; and a decision younger than
// delay stays for one more: its finish mostly comes before that, and the row is written once. wait is how long to sleep when there
// is nothing yet.
func (q *rowQueue) take(delay time.Duration, limit int) (rows []Row, wait time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.order) == 0 {
		return nil, time.Hour
	}
	at, turn, all := time.Now(), delay, true
	if len(q.order) >= journalCrowd && len(q.order) < limit && !q.now {
		turn, all = 2*delay, false
	}
	if waited := min(at.Sub(q.since[q.order[0]]), at.Sub(q.taken)); waited < turn && len(q.order) < limit && !q.now {
		return nil, turn - waited
	}
	q.taken = at
	left := q.order[:0:0]
	for _, gid := range q.order {
		row := q.rows[gid]
		if len(rows) == limit || !all && row.Finish.Seq == 0 && at.Sub(q.since[gid]) < delay {
			left = append(left, gid)
			continue
		}
		rows = append(rows, row)
		delete(q.rows, gid)
		delete(q.since, gid)
	}
	q.order = left
	return rows, 0
}

// putBack returns rows that could not be written; what came since wins.
func (q *rowQueue) putBack(rows []Row) {
	q.mu.Lock()
	defer q.mu.Unlock()
	order := make([]txn.Gid, 0, len(rows)+len(q.order))
	for _, row := range rows {
		if _, ok := q.rows[row.Gid]; !ok {
			q.rows[row.Gid] = row
			q.since[row.Gid] = time.Now().Add(-time.Hour)
			order = append(order, row.Gid)
		}
	}
	q.order = append(order, q.order...)
}

const (
	journalBatchRows = 1000
	// journalCrowd is from how many rows on a turn is longer: fewer are rather written dear than late.
	journalCrowd = 32
)

// journalLoop takes rows to the journal in batches. A record leaves the store only after the journal has it.
func (r *Runner) journalLoop(ctx context.Context) {
	for ctx.Err() == nil {
		rows, wait := r.rows.take(r.cfg.JournalDelay, journalBatchRows)
		if rows == nil {
			select {
			case <-r.rows.signal:
			case <-time.After(wait):
			case <-ctx.Done():
			}
			if wait == time.Hour {
				// The first row of a batch: give it company.
				select {
				case <-time.After(r.cfg.JournalDelay / 4):
				case <-ctx.Done():
				}
			}
			continue
		}
		if mutant.On(mutant.EventOnlyInMemory) {
			r.journaled(rows)
			time.Sleep(mutant.JournalDelay)
		}
		start := time.Now()
		actx, cancel := context.WithTimeout(ctx, 30*time.Second)
		err := r.appendGuarded(actx, rows)
		cancel()
		r.cfg.Observer.Journaled(len(rows), time.Since(start), err)
		if err != nil {
			r.rows.putBack(rows)
			r.cfg.Log.Error("the journal rejects writes; finished transactions stay in etcd", "rows", len(rows), "err", err)
			select {
			case <-time.After(500 * time.Millisecond):
			case <-ctx.Done():
			}
			continue
		}
		r.journaled(rows)
	}
}

// journaled tells the core whose finish the journal has.
func (r *Runner) journaled(rows []Row) {
	var finished []txn.Gid
	for _, row := range rows {
		if row.Finish.Seq != 0 {
			r.known.Add(row.Gid)
			finished = append(finished, row.Gid)
		}
	}
	if len(finished) > 0 {
		r.inbox.put(do(func(c *Core, at int64) { c.Journaled(at, finished) }))
	}
}
