package replica

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// North has a shorter, an equally long and a longer branch of east's chain than the sealed one, which west has.
func TestASurvivorLeavesTheBranchThatWasNotSealed(t *testing.T) {
	t.Parallel()
	for _, payments := range []int{1, 3, 5} {
		t.Run(fmt.Sprint(payments), func(t *testing.T) {
			t.Parallel()
			onEach(t, func(t *testing.T, d *deployment) { leaveBranch(t, d, payments) })
		})
	}
}

func leaveBranch(t *testing.T, d *deployment, payments int) {
	east, west, north := d.region("east"), d.region("west"), d.region("north")
	var owners owned
	shared := eventsOf(east.tagged("a", 0, 2))
	fork, n := shared[len(shared)-1], shared[0].Slot
	_, sealed := numbered(fork.Head, fork.Epoch, east.tagged("a", 100, 3))
	_, other := numbered(fork.Head, fork.Epoch, east.tagged("a", 200, payments))
	for a, branch := range map[*area][]record.Event{west: sealed, north: other} {
		a.shape = func(c *Config) { c.Owners = owners.Load }
		a.start()
		batch := journal.Batch{Origin: east.index, Offset: -1, Events: slices.Concat(shared, branch)}
		if result, err := a.service.apply.Apply(t.Context(), batch); err != nil || result.Applied != len(batch.Events) {
			t.Fatal(result, err)
		}
		if _, err := a.service.Freeze(t.Context(), FreezeRequest{Origin: east.name, Slots: []FreezeSlot{{n, slot.Epoch(fork.Epoch)}}}); err != nil {
			t.Fatal(err)
		}
	}
	seal := forcedSeal(&sealed[len(sealed)-1])
	d.seals.add(n, seal)
	owners.taken(n, north, seal)
	north.chainIs(east.index, n, slices.Concat(shared, sealed))
	kept, err := north.journal.Diverged(t.Context(), east.index, n)
	for _, e := range other {
		if !slices.ContainsFunc(kept, func(d journal.Divergence) bool {
			return d.Gid == e.Gid && d.Seq == e.Head.Seq && d.Sealed == seal.Epoch
		}) {
			t.Errorf("event %d of the other branch is not in the divergence record: %v", e.Head.Seq, err)
		}
	}
}

func TestStatusNamesEventsThatNoRegionKeeps(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, d *deployment) {
		east, west := d.region("east"), d.region("west")
		d.start()
		rows := east.tagged("a", 0, 1)
		n, seal := rows[0].Slot, forcedSeal(&eventsOf(rows)[1])
		d.seals.add(n, seal)
		eventually(t, "the gap is reported", func() string {
			if _, err := east.service.Returned(t.Context(), n, seal); err == nil || east.service.Status().NotKept != fmt.Sprint("events of ", east.name, " in slot ", n) {
				return fmt.Sprint("it is not: ", err)
			}
			return ""
		})
		west.append(rows...)
		if _, err := east.service.Returned(t.Context(), n, seal); err != nil || east.service.Status().NotKept != "" {
			t.Errorf("after west has the events: %q, %v", east.service.Status().NotKept, err)
		}
	})
}
