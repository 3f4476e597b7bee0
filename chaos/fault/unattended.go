package fault

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/tap"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Unattended kills the first region with the arbiter's leader, and restarts both. The coordinators must do the rest (O3-unattended).
type Unattended struct{ off bool }

// automaticStepLimit bounds a failover, and a rejoin with its failback.
const automaticStepLimit = 3 * time.Minute

// Name implements Fault.
func (Unattended) Name() string { return "region-lost-without-an-operator" }

// Available implements Fault.
func (Unattended) Available(Env) error { return nil }

func (Unattended) disabled() Fault { return Unattended{off: true} }

// Inject kills the processes.
func (u Unattended) Inject(ctx context.Context, e Env) (Active, error) {
	a, member := &unattended{newLost(Lost(u), e)}, e.Deployment.Arbiter[0]
	if u.off {
		return a, nil
	}
	if _, err := until(ctx, e.wait(30*time.Second), func() (Evidence, bool, error) {
		return Evidence{What: "moving the arbiter's leader"}, true, e.Deployment.MoveArbiterLeader(ctx, member)
	}); err != nil {
		return a, err
	}
	// The nodes restart in this order. A sidecar is ready only with its coordinator.
	r := e.Deployment.Regions[0]
	a.gone.nodes = slices.Concat([]*proc.Node{member, r.Broker}, r.Etcd, r.Coordinators, []*proc.Node{r.Wallet}, r.Others)
	for _, n := range a.gone.nodes {
		n.Kill()
	}
	return a, nil
}

type unattended struct{ *lost }

// Effective waits until the survivor has all slots, and has finished a branch in one that it has taken.
func (a *unattended) Effective(ctx context.Context) (Evidence, error) {
	killed, err := a.gone.Effective(ctx)
	if err != nil {
		return killed, err
	}
	return a.awaitFailover(ctx, killed)
}

func (a *unattended) awaitFailover(ctx context.Context, outage Evidence) (Evidence, error) {
	survivor := a.heir()
	if _, err := a.e.Deployment.AwaitSurvival(ctx, a.e.wait(automaticStepLimit), func(s proc.Survival) bool { return s.Active[survivor.Name] == slot.Count }); err != nil {
		return outage, broken(ctx, "the survivor takes all slots without a command", err)
	}
	outage.What += "; " + survivor.Name + " has taken all slots without a command"
	return until(ctx, a.e.wait(30*time.Second), func() (Evidence, bool, error) {
		return outage, slices.ContainsFunc(survivor.Tap.Calls(), func(c tap.Call) bool { return a.heirs(&c) }), nil
	})
}

// Recover only starts the processes.
func (a *unattended) Recover(ctx context.Context) error { return a.gone.Recover(ctx) }

// Recovered waits for the rejoin and the failback.
func (a *unattended) Recovered(ctx context.Context) (Evidence, error) {
	s, err := a.e.Deployment.AwaitSurvival(ctx, a.e.wait(automaticStepLimit), proc.Survival.IsSettled)
	if err != nil {
		return Evidence{}, broken(ctx, "the region rejoins and gets its slots back without a command", err)
	}
	return Evidence{What: fmt.Sprintf("the region has rejoined without a command, and serves %d slots", s.Active[a.e.Deployment.Regions[0].Name])}, nil
}
