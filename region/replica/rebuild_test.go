package replica

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// East and west own a slot in turn. Each word says how an epoch ends; "idle" is a failover of an epoch without events.
func TestARebuildWorksThroughAllSeals(t *testing.T) {
	t.Parallel()
	for _, history := range []string{
		"failover handover failover",
		"failover failover failover failover failover",
		"failover handover handover",
		"handover failover failover handover failover handover handover",
		"idle handover failover",
		"failover failover idle",
	} {
		for _, disks := range []string{"empty", "old", "seed"} {
			t.Run(history+"/"+disks, func(t *testing.T) {
				t.Parallel()
				onEach(t, func(t *testing.T, d *deployment) { rebuild(t, d, strings.Fields(history), disks) })
			})
		}
	}
}

func rebuild(t *testing.T, d *deployment, history []string, disks string) {
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	east, west := d.region("east"), d.region("west")
	n, epoch := east.tagged("a", 0, 1)[0].Slot, slot.Initial(east.index)
	chains, heads := map[*area][]record.Event{}, map[*area]record.Head{}
	var last slot.Seal
	var unreplicated []record.Event
	for i, end := range append(history, "open") {
		owner := d.regions[i%2]
		rows, events := numbered(heads[owner], uint64(epoch), owner.tagged("a", 100*i, 2))
		if end == "idle" {
			rows, events = nil, nil
		} else {
			heads[owner] = events[len(events)-1].Head
		}
		west.append(rows...)
		if end == "handover" {
			heads[owner] = heads[owner].Next(n, uint64(epoch), record.KindSeal, "", nil)
			events = append(events, record.Event{Slot: n, Epoch: uint64(epoch), Kind: record.KindSeal, Head: heads[owner]})
			must(west.journal.AppendEvents(ctx, events[len(events)-1:]))
		}
		chains[owner] = append(chains[owner], events...)
		if head := heads[owner]; end != "open" {
			last = *slot.SealOf(epoch, head.Seq, head.Chain[:])
			last.Forced = end != "handover"
			d.seals.add(n, last)
		}
		switch {
		case i == 0 && disks == "old":
			east.append(rows...)
			if last.Forced {
				rows, unreplicated = numbered(heads[east], uint64(epoch), east.tagged("a", 50, 1))
				east.append(rows...)
			}
		case i == 0 && disks == "seed": // A backup of west from before the first seal.
			_, err := east.journal.Applier(journal.ApplyConfig{Own: west.index}).Apply(ctx, journal.Batch{Origin: east.index, Offset: -1, Events: events})
			must(err)
			must(east.journal.BecomeReplicaOf(ctx, west.index, east.index))
		}
		epoch = epoch.Next(d.regions[(i+1)%2].index)
	}
	east.shape = func(c *Config) {
		c.AllSeals = func(ctx context.Context) (map[int][]slot.Seal, error) {
			seals, err := d.seals.of(ctx, n)
			return map[int][]slot.Seal{n: seals}, err
		}
	}
	west.start()
	east.start()
	if last.Forced {
		eventually(t, "east hands the slot back", func() string {
			past, err := east.service.Returned(ctx, n, last)
			if err != nil || !slices.EqualFunc(past, unreplicated, func(a, b record.Event) bool { return a.Head == b.Head }) {
				return fmt.Sprintf("%d of %d unreplicated events, %v", len(past), len(unreplicated), err)
			}
			return ""
		})
	}
	for owner, chain := range chains {
		east.chainIs(owner.index, n, chain)
	}
}

func TestAnEventPastASecondForcedSealIsNotAwaited(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, d *deployment) {
		east, west := d.region("east"), d.region("west")
		old := eventsOf(east.tagged("a", 0, 1))
		n, first := old[0].Slot, forcedSeal(&old[1])
		_, next := numbered(old[1].Head, uint64(first.Epoch.Next(east.index)), east.tagged("a", 100, 2))
		s := west.make(west.open())
		p := &puller{s: s, into: s.cfg.Journal, o: s.origins[east.index], lanes: map[int]*lane{}, offset: -1}
		deliver := func(events ...record.Event) {
			for i := range events {
				p.add(&events[i])
			}
			eventually(t, "the events are judged", func() string {
				if err := p.applyAll(t.Context()); err != nil || p.held > 0 {
					return fmt.Sprint(p.held, err)
				}
				return ""
			})
		}
		d.seals.add(n, first)
		deliver(slices.Concat(old, next[:2])...)
		second := forcedSeal(&next[1])
		d.seals.add(n, second)
		if err := s.reachSlot(t.Context(), p.o, n, &second); err != nil {
			t.Fatal(err)
		}
		deliver(next[2])
		if p.waiting() {
			t.Errorf("it awaits event %d, past the seal at %d", p.lane(n).promise, second.Seq)
		}
	})
}

func TestFollowingASealAgainRemovesNothing(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, d *deployment) {
		east, west := d.region("east"), d.region("west")
		rows := east.tagged("a", 0, 2)
		events := eventsOf(rows)
		n, seal := rows[0].Slot, forcedSeal(&events[len(events)-1])
		east.start()
		west.start()
		east.append(rows...)
		west.chainIs(east.index, n, events)
		if err := west.service.followSeal(t.Context(), west.service.allOrigins()[east.index], n, &seal); err != nil {
			t.Fatal(err)
		}
		if parked, err := west.journal.Diverged(t.Context(), east.index, n); err != nil || len(parked) > 0 {
			t.Errorf("%d sealed events were taken for a fork; error: %v", len(parked), err)
		}
	})
}
