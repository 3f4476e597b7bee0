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

// West has no event of the later epoch, so only the earlier seal shows that north's longer branch was cut off.
func TestEventsBeyondAnEarlierSealDoNotBecomeTheSeal(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		earlier    slot.Seal
		northEpoch uint64
		want       string
	}{
		"north has missed the failover":  {slot.Seal{Epoch: 101, Seq: 60, Chain: "sealed", Forced: true}, 101, "sealed"},
		"north has the later epoch":      {slot.Seal{Epoch: 101, Seq: 60, Chain: "sealed", Forced: true}, 301, "longer"},
		"another region was failed over": {slot.Seal{Epoch: 202, Seq: 5, Chain: "other", Forced: true}, 101, "longer"},
		"a handover was rolled back":     {slot.Seal{Epoch: 101, Seq: 60, Chain: "sealed"}, 101, "longer"},
	} {
		earlier := map[int][]slot.Seal{3: {c.earlier}}
		seals, err := SealsFor("north", map[int]slot.Epoch{3: 301}, map[string][]Mark{
			"north": CutOff([]Mark{{Slot: 3, Epoch: c.northEpoch, Seq: 100, Chain: "longer"}}, earlier),
			"west":  CutOff([]Mark{{Slot: 3, Epoch: 101, Seq: 60, Chain: "sealed"}}, earlier),
		})
		if err != nil || seals[3].Chain != c.want {
			t.Errorf("%s: got %+v, %v; want the %s branch", name, seals[3], err, c.want)
		}
	}
}
