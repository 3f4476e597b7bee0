package scenario

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/fault"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// Surviving returns the scenario with its coordinators under --survive region.
func (s Scenario) Surviving() Scenario {
	if !s.Survive {
		s.Title += ", under --survive region"
	}
	if _, isPartition := s.Fault.(fault.Between); isPartition {
		s.Fault = fault.FailedOver{Fault: s.Fault}
	}
	s.Three, s.Survive = true, true
	return s
}

// SlowRegion belongs only to the set of ci --survive region.
func SlowRegion() Scenario {
	return Scenario{ID: "slow-region", Title: "a region's participants answer seconds late, and it is failed over and back without a command",
		Fault: fault.FailedOver{Fault: fault.SlowRegion{}}, Hold: 2 * time.Second, Arms: armed("I3"), Three: true, Survive: true}
}

// recovered waits until a fault has healed. A region that was failed over while it kept running rejoins under two clients.
// Each client sends as fast as it can, so all of them would leave the recovery a small share of a runner's two cores.
func (r *running) recovered(ctx context.Context, active fault.Active) (fault.Evidence, error) {
	if _, rejoins := r.s.Fault.(fault.FailedOver); rejoins {
		defer r.clients.Ease()()
	}
	return active.Recovered(ctx)
}

// awaitRejoin lets a failover that the fault or a busy machine has caused run its course, before the final state is read.
func (r *running) awaitRejoin(ctx context.Context) error {
	if !r.s.Survive {
		return nil
	}
	_, err := r.d.AwaitSurvival(ctx, r.scaled(slowRunnerLimit), proc.Survival.IsSettled)
	return err
}
