package control

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestTheSettledTimeNeedsEverySlotsHolder(t *testing.T) {
	holding := func(slots int, finishedTo int64) Region {
		return Region{Status: &adminclient.RegionStatus{Held: slots, Stuck: engine.StuckSummary{Slots: slots, FinishedToMillis: finishedTo}}}
	}
	for name, c := range map[string]struct {
		west Region
		want int64
	}{
		"all finished":          {holding(slot.Count/2, 900), 900},
		"half posted":           {holding(slot.Count/2, 500), 500},
		"a slot without holder": {holding(slot.Count/2-1, 900), 0},
		"an older release":      {Region{Status: &adminclient.RegionStatus{Held: slot.Count / 2}}, 0},
		"unreachable":           {Region{}, 0},
	} {
		if got := settledTo([]Region{holding(slot.Count/2, 900), c.west}); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
