package server

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
)

func TestEverySlotHasOnePublisher(t *testing.T) {
	const partitions = 4
	for _, upgraded := range []bool{false, true} {
		view := &engine.View{Members: []engine.Member{{ID: "a", PublishesHeldSlots: true}, {ID: "b", PublishesHeldSlots: upgraded}}}
		for n := range view.Holders {
			view.Holders[n] = []string{"a", "b", "a", "", "departed"}[n%5]
		}
		a, b := divideReplication(view, "a", partitions), divideReplication(view, "b", partitions)
		for n, holder := range view.Holders {
			switch {
			case a.slots[n] == b.slots[n]:
				t.Fatalf("both or neither publish slot %d of %q", n, holder)
			case upgraded && (holder == "a" && !a.slots[n] || holder == "b" && !b.slots[n]):
				t.Fatalf("slot %d is not published by its holder", n)
			case !upgraded && b.slots[n] != b.partitions[n%partitions]:
				t.Fatalf("slot %d does not follow its partition, as the older member expects", n)
			}
		}
	}
}
