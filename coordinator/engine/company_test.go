package engine

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// TestADecisionWaitsForItsFinishWhereManyCome: one turn more and no longer, so that most rows are written once; where few come, and
// where all are to go, nothing waits.
func TestADecisionWaitsForItsFinishWhereManyCome(t *testing.T) {
	t.Parallel()
	const delay = 50 * time.Millisecond
	row := func(i int, finished bool) Row {
		r := Row{Gid: txn.Gid(fmt.Sprint("t", i))}
		if finished {
			r.Finish = record.Head{Seq: 1}
		}
		return r
	}
	many := func(q *rowQueue, from, n int, finished bool) {
		for i := range n {
			q.put([]Row{row(from+i, finished)})
		}
	}
	take := func(t *testing.T, q *rowQueue, want int) {
		t.Helper()
		if rows, _ := q.take(delay, journalBatchRows); len(rows) != want {
			t.Fatalf("%d rows, not %d", len(rows), want)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		q := newRowQueue()
		many(q, 0, 20, false)
		time.Sleep(delay)
		many(q, 20, 30, false)
		take(t, q, 0) // where many come a turn is twice as long
		time.Sleep(delay * 3 / 4)
		many(q, 50, 10, false)
		many(q, 20, 10, true)
		time.Sleep(delay / 4)
		take(t, q, 50) // the last ten are younger
		many(q, 50, 5, true)
		time.Sleep(delay * 3 / 4)
		take(t, q, 0) // though the oldest is due: a turn is a turn
		time.Sleep(delay / 4)
		take(t, q, 10)

		many(q, 100, journalCrowd-1, false)
		time.Sleep(delay)
		many(q, 200, journalCrowd, false)
		q.flushNow()
		take(t, q, 2*journalCrowd-1)
	})
	synctest.Test(t, func(t *testing.T) {
		q := newRowQueue()
		many(q, 0, 1, false)
		time.Sleep(delay)
		many(q, 1, journalCrowd-2, false)
		take(t, q, journalCrowd-1)
		if _, wait := q.take(delay, journalBatchRows); wait != time.Hour {
			t.Fatalf("an empty queue is looked at after %v", wait)
		}
	})
}
