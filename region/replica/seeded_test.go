package replica

import (
	"math"
	"testing"

	"github.com/lockstep-tx/lockstep/region/journal"
)

func TestReplicationContinuesBothWaysAfterASeed(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, d *deployment) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ctx, east, west := t.Context(), d.region("east"), d.region("west")
		source, target := west.open(), east.open()
		own := west.tagged("a", 0, 1)
		must(source.Append(ctx, own))
		must(source.SetPublished(ctx, []journal.Mark{{Origin: west.index, Slot: own[0].Slot, Head: own[0].Finish}}))
		_, err := source.Applier(journal.ApplyConfig{Own: west.index}).Apply(ctx, journal.Batch{Origin: east.index, Offset: -1, Events: eventsOf(east.tagged("b", 0, 1))})
		must(err)
		_, err = source.Trim(ctx, math.MaxInt64, math.MaxInt64, 10)
		must(err)
		goal, err := source.SeedState(ctx, west.index)
		must(err)
		d.start()
		fromWest, fromEast := west.tagged("a", 1, 1), east.tagged("b", 1, 1)
		west.append(fromWest...)
		eventually(t, "the gap is reported", func() string {
			if east.service.Status().NotKept == "" {
				return "it is not"
			}
			return ""
		})

		seeding, err := target.BeginSeed(ctx, east.index, goal, nil)
		must(err)
		must(seeding.Finish(ctx, goal))
		east.append(fromEast...)
		east.has(fromWest)
		west.has(fromEast)
		if gap, stopped := east.service.Status().NotKept, east.originOf(west).Stopped; gap != "" || len(stopped) > 0 {
			t.Errorf("after the seed: %q, %v", gap, stopped)
		}
	})
}
