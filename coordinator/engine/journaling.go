package engine

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/mutant"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// rowQueue holds rows on their way to the journal, one per transaction: a finish takes the place of its decision.
type rowQueue struct {
	mu     sync.Mutex
	order  []*queuedRow
	rows   map[txn.Gid]*queuedRow
	signal chan struct{}
	taken  time.Time // when rows were last given
	now    bool      // flush without waiting for company
	// pausedUntil holds back the slots of a journal database that has failed, so that their rows do not fill every batch.
	pausedUntil [slot.Count]time.Time
}

type queuedRow struct {
	Row
	since time.Time
}

// readyAt is when a row with MayWait joins the next write. Without a finish, that is one turn before its time is up.
func (r *queuedRow) readyAt() time.Time {
	if r.Finish.Seq == 0 {
		return r.since.Add(finishPatience - patientTurn)
	}
	return r.since
}

func newRowQueue() *rowQueue {
	return &rowQueue{rows: map[txn.Gid]*queuedRow{}, signal: make(chan struct{}, 1)}
}

func (q *rowQueue) put(rows []Row) {
	now := time.Now()
	q.mu.Lock()
	for _, row := range rows {
		if queued := q.rows[row.Gid]; queued != nil {
			row.MayWait = row.MayWait && queued.MayWait
			queued.Row = row
			continue
		}
		q.rows[row.Gid] = &queuedRow{row, now}
		q.order = append(q.order, q.rows[row.Gid])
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
//
// Rows with MayWait have a longer turn. A chain is published without gaps, so they also leave with any other row of their slot.
func (q *rowQueue) take(delay time.Duration, limit int) (rows []Row, wait time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.order) == 0 {
		return nil, time.Hour
	}
	at := time.Now()
	wait, isCrowded := q.untilTurn(at, delay, limit)
	if wait > 0 {
		return nil, wait
	}
	q.taken = at
	isDue := func(row *queuedRow) bool {
		return !row.MayWait && (!isCrowded || row.Finish.Seq != 0 || at.Sub(row.since) >= delay)
	}
	var hasDueRow [slot.Count]bool
	for _, row := range q.order {
		hasDueRow[row.Slot] = hasDueRow[row.Slot] || isDue(row)
	}
	q.order = slices.DeleteFunc(q.order, func(row *queuedRow) bool {
		joins := row.MayWait && (q.now || hasDueRow[row.Slot] || !at.Before(row.readyAt()))
		if len(rows) == limit || at.Before(q.pausedUntil[row.Slot]) || !isDue(row) && !joins {
			return false
		}
		rows = append(rows, row.Row)
		delete(q.rows, row.Gid)
		return true
	})
	return rows, 0
}

// untilTurn returns the time until the next write, and whether young decisions then stay for their finish.
func (q *rowQueue) untilTurn(at time.Time, delay time.Duration, limit int) (wait time.Duration, isCrowded bool) {
	wait = finishPatience
	sinceTaken := at.Sub(q.taken)
	var urgent, ready int
	var urgentFor time.Duration
	for _, row := range q.order {
		if until := q.pausedUntil[row.Slot]; at.Before(until) {
			wait = min(wait, until.Sub(at))
			continue
		}
		if row.MayWait {
			readyFor := at.Sub(row.readyAt())
			if wait = min(wait, patientTurn-min(readyFor, sinceTaken)); readyFor >= 0 {
				ready++
			}
		} else if urgent++; urgent == 1 {
			urgentFor = at.Sub(row.since)
		}
		if q.now || urgent+ready >= limit {
			return 0, false
		}
	}
	if isCrowded = urgent >= journalCrowd; isCrowded {
		delay *= 2
	}
	if urgent > 0 {
		wait = min(wait, delay-min(urgentFor, sinceTaken))
	}
	return wait, isCrowded
}

// putBack returns rows that could not be written; what came since wins.
func (q *rowQueue) putBack(rows []Row) {
	q.mu.Lock()
	defer q.mu.Unlock()
	order := make([]*queuedRow, 0, len(rows)+len(q.order))
	for _, row := range rows {
		if newer := q.rows[row.Gid]; newer != nil {
			newer.MayWait = newer.MayWait && row.MayWait
			continue
		}
		q.rows[row.Gid] = &queuedRow{row, time.Now().Add(-time.Hour)}
		order = append(order, q.rows[row.Gid])
	}
	q.order = append(order, q.order...)
}

// retryFailed puts back the rows that err concerns, pauses their slots, and returns the other rows.
func (q *rowQueue) retryFailed(rows []Row, err error) (written []Row) {
	var failed []Row
	for _, row := range rows {
		if slot.ErrorFor(err, row.Slot) != nil {
			failed = append(failed, row)
		} else {
			written = append(written, row)
		}
	}
	q.putBack(failed)
	q.mu.Lock()
	defer q.mu.Unlock()
	until := time.Now().Add(journalRetry)
	for n := range q.pausedUntil {
		if slot.ErrorFor(err, n) != nil {
			q.pausedUntil[n] = until
		}
	}
	return written
}

const (
	journalRetry     = 500 * time.Millisecond
	journalBatchRows = 1000
	// journalCrowd is from how many rows on a turn is longer: fewer are rather written dear than late.
	journalCrowd = 32
	// patientTurn is the time between writes while every row has MayWait. Such a row waits up to finishPatience for its finish.
	patientTurn    = 250 * time.Millisecond
	finishPatience = time.Second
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
				delay.Wait(ctx, r.cfg.JournalDelay/4)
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
			r.cfg.Log.Error("the journal rejects writes; finished transactions stay in etcd", "rows", len(rows), "err", err)
			if rows = r.rows.retryFailed(rows, err); !slot.IsPartial(err) {
				delay.Wait(ctx, journalRetry)
			}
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
