package failover

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestAnAutomaticMoveFollowsThePaceOfItsLastBatch(t *testing.T) {
	var owners slot.Map
	plan := Plan{Kind: Failback, From: "east", To: "west", Batch: 160, TrialBatch: 32, DeadlineMillis: 10_000}
	for n := range 512 {
		plan.Slots, owners[n] = append(plan.Slots, n), slot.Owner{Region: "west", Status: slot.Active}
	}
	run := Run{Plan: plan, Status: Running}
	for _, batch := range []struct {
		size       int
		tookMillis int64
	}{{32, 300}, {160, 6000}, {80, 9000}, {64, 2000}, {96, 100}, {80, 100}} {
		next := run.Next + batch.size
		run.StartedMillis = 1
		run = Next(run, Observed{AtMillis: 1 + batch.tookMillis, Owners: &owners, Serves: func(int) bool { return true }}).Run
		if run.Next != next {
			t.Fatalf("after a batch that should have %d slots, %d have moved instead of %d", batch.size, run.Next, next)
		}
	}
}
