package engine_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/store/memstore"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// oldJournal has old gids in the slot of the tag {old}, and counts the rows that are read from it.
type oldJournal struct {
	engine.Journal
	rows int
	read atomic.Int64
}

func (j *oldJournal) rowsIn(n int) int {
	if n != slot.Of("{old}") {
		return 0
	}
	return j.rows
}

func (j *oldJournal) SlotGids(_ context.Context, n int, page func([]txn.Gid)) error {
	gids := make([]txn.Gid, j.rowsIn(n))
	for i := range gids {
		gids[i] = txn.Gid(fmt.Sprint("{old}", i))
	}
	j.read.Add(int64(len(gids)))
	page(gids)
	return nil
}

func (j *oldJournal) SlotExceeds(_ context.Context, n, rows int) (bool, error) {
	j.read.Add(int64(min(j.rowsIn(n), rows+1)))
	return j.rowsIn(n) > rows, nil
}

// startOn returns when the runner has built the filter of every slot without history.
func startOn(t *testing.T, j *oldJournal) *engine.Runner {
	t.Helper()
	j.Journal = memstore.NewJournal()
	run := engine.NewRunner(engine.Config{Self: engine.Member{ID: "a"}}, memstore.New(), j, newDesk(), nil, clock.New())
	ctx, cancel := context.WithCancel(t.Context())
	go func() { _ = run.Run(ctx) }()
	t.Cleanup(func() { cancel(); <-run.Done() })
	until(t, "it is ready", run.Ready)
	until(t, "the empty slots have filters", func() bool {
		for i := range 20 * slot.Count {
			if gid := fmt.Sprint("new", i); j.rowsIn(slot.Of(gid)) == 0 && run.KnownForTest().MaybeKnown(txn.Gid(gid)) {
				return false
			}
		}
		return true
	})
	return run
}

func TestAStartReadsNoMoreOfALongHistoryThanOfAShortOne(t *testing.T) {
	t.Parallel()
	short, long := &oldJournal{rows: 1000}, &oldJournal{rows: 100_000}
	startOn(t, short)
	run := startOn(t, long)
	if short.read.Load() == 0 || long.read.Load() != short.read.Load() {
		t.Errorf("a start read %d of %d rows, and %d of %d", short.read.Load(), short.rows, long.read.Load(), long.rows)
	}
	if !run.KnownForTest().MaybeKnown("{old}7") {
		t.Error("an old gid counts as new")
	}
}

func TestLookupsPayForTheFilterOfASlotWithHistory(t *testing.T) {
	t.Parallel()
	j := &oldJournal{rows: 1000}
	run, lookups := startOn(t, j), 0
	until(t, "the slot has a filter", func() bool {
		for range 10 {
			lookups++
			<-ask(run, engine.Request{Gid: txn.Gid(fmt.Sprint("{old}new", lookups))})
		}
		return !run.KnownForTest().MaybeKnown("{old}new")
	})
	if lookups < j.rows/10 || j.read.Load() > int64(4*j.rows) {
		t.Errorf("%d rows were read after %d lookups in a slot with %d", j.read.Load(), lookups, j.rows)
	}
	if !run.KnownForTest().MaybeKnown("{old}7") {
		t.Error("an old gid counts as new")
	}
}
