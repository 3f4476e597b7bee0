package replica

import (
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/eventlog"
	"github.com/lockstep-tx/lockstep/region/journal"
)

func TestAnEventIsNewToOnlyOneProcess(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, d *deployment) {
		east, west := d.region("east"), d.region("west")
		var told []uint64
		west.shape = func(c *Config) {
			c.Durable = func(events []record.Event) {
				for _, e := range events {
					if e.IsNew {
						told = append(told, e.Head.Seq)
					}
				}
			}
		}
		events := eventsOf(east.tagged("a", 0, 2))
		for _, read := range []int{2, 4, 4} { // Each process reads the topic from its start.
			s := west.make(west.open())
			p := &puller{s: s, into: s.cfg.Journal, o: s.origins[east.index], lanes: map[int]*lane{}}
			p.lane(events[0].Slot)
			if _, err := p.apply(t.Context(), journal.Batch{Origin: east.index, Offset: -1, Events: events[:read]}); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(told, []uint64{1, 2, 3, 4}) {
			t.Errorf("told as new: %v", told)
		}
	})
}

// A puller cannot tell a journal that has lost its backlog from one that never had it.
func TestAPullersBacklogIsNotNew(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, d *deployment) {
		east, west := d.region("east"), d.region("west")
		var isNew []bool
		west.shape = func(c *Config) {
			c.Durable = func(events []record.Event) {
				for _, e := range events {
					isNew = append(isNew, e.IsNew)
				}
			}
		}
		s := west.make(west.open())
		p := &puller{s: s, into: s.cfg.Journal, o: s.origins[east.index], lanes: map[int]*lane{}}
		for i, e := range eventsOf(east.tagged("a", 0, 2)) {
			offset := int64(i)
			p.took(&eventlog.Chunk{Next: offset + 1, High: offset + 2})
			p.take([]eventlog.Message{{Offset: offset, Event: &e}})
			if err := p.applyAll(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(isNew, []bool{false, false, true, true}) {
			t.Errorf("told as new: %v", isNew)
		}
	})
}
