package floors

import (
	"context"
	"errors"
	"maps"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// chains are a journal's, by origin and slot; all have one event applied.
type chains map[[2]int]chain

type chain struct {
	events []record.Event
	err    error
}

func (c chains) Applied(context.Context) (map[[2]int]uint64, error) {
	out := map[[2]int]uint64{}
	for at := range c {
		out[at] = 1
	}
	return out, nil
}

func (c chains) EventsAfter(_ context.Context, origin, n int, _ uint64, limit int) ([]record.Event, error) {
	has := c[[2]int{origin, n}]
	return has.events[:min(limit, len(has.events))], has.err
}

// untimedStart is the start of every transaction whose gid has no time.
const untimedStart = 1000

func (chains) Row(context.Context, txn.Gid) (*engine.Row, error) {
	return &engine.Row{BegunAt: untimedStart}, nil
}

// TestWhatCopiesLackIsNotForgotten: a participant that was away for days gets the effects of these days when it is back. Had it cleaned its
// barrier up to the present before, it would refuse them for ever.
func TestWhatCopiesLackIsNotForgotten(t *testing.T) {
	t.Parallel()
	now := time.UnixMilli(1_790_000_000_000)
	begun := func(n int, ago time.Duration) record.Event {
		return record.Event{Slot: n, Gid: txn.Gid(slot.NewGid(now.Add(-ago), func(m int) bool { return m == n }))}
	}
	floors := map[int]int64{}
	for n := 1; n <= 7; n++ {
		floors[n] = now.UnixMilli()
	}
	broken := errors.New("the database is away")
	j := chains{
		{1, 1}: {},
		{1, 2}: {events: []record.Event{begun(2, time.Hour), begun(2, 48*time.Hour), begun(2, time.Minute)}},
		{1, 3}: {events: []record.Event{begun(3, time.Hour)}},
		{2, 3}: {events: []record.Event{begun(3, 30*time.Hour)}}, // from when another region had the slot
		{1, 4}: {err: journal.ErrTrimmed},
		{1, 5}: {events: make([]record.Event, 2*unappliedMost)},
		{1, 7}: {events: []record.Event{{Slot: 7, Gid: "own gid"}}},
		{1, 9}: {err: broken}, // this process does not hold it
	}
	if err := lower(t.Context(), j, floors); err != nil {
		t.Fatal(err)
	}
	want := map[int]int64{1: now.UnixMilli(), 2: now.Add(-48 * time.Hour).UnixMilli(), 3: now.Add(-30 * time.Hour).UnixMilli(), 6: now.UnixMilli(), 7: untimedStart}
	if !maps.Equal(floors, want) {
		t.Errorf("%v, want %v", floors, want)
	}
	j[[2]int{1, 6}] = chain{err: broken}
	if err := lower(t.Context(), j, floors); !errors.Is(err, broken) {
		t.Errorf("%v, want %v", err, broken)
	}
}
