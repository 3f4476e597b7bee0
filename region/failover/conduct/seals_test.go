package conduct

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// North has missed an earlier failover, which ended epoch 101 below its last event. The region then returned at epoch 301.
func TestABranchOfAnEarlierEpochDoesNotBecomeTheSeal(t *testing.T) {
	t.Parallel()
	for northEpoch, want := range map[uint64]string{101: "current", 301: "longer", 0: "longer"} { // 0 is an unknown epoch.
		seals, err := SealsFor("north", map[int]slot.Epoch{3: 301}, map[string][]Mark{
			"north": {{Slot: 3, Epoch: northEpoch, Seq: 100, Chain: "longer"}},
			"west":  {{Slot: 3, Epoch: 301, Seq: 60, Chain: "current"}},
		})
		if err != nil || seals[3].Chain != want {
			t.Errorf("north at epoch %d: got %+v, %v; want the %s branch", northEpoch, seals[3], err, want)
		}
	}
}
