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
		size                      int
		tookMillis, adoptedMillis int64
	}{{32, 300, 0}, {160, 1000, 6000}, {80, 9000, 0}, {64, 2000, 0}, {96, 100, 0}, {80, 100, 0}} {
		next := run.Next + batch.size
		run.StartedMillis = 1
		run = Next(run, Observed{AtMillis: 1 + batch.tookMillis, Owners: &owners, Serves: func(int) bool { return true }}).Run
		run.Batches[len(run.Batches)-1].Adopted = 1 + batch.adoptedMillis
		if run.Next != next {
			t.Fatalf("after a batch that should have %d slots, %d have moved instead of %d", batch.size, run.Next, next)
		}
	}
}
