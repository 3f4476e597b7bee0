package schedules

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/lockstep-tx/lockstep/chaos/internal/oracle"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

// This file names, validates, draws and starts the standing faults. They last from the start of a deployment to its end, and excuse nothing.

// The values of Schedule.Standing.
const (
	outsideService  = "outside-service"
	rejectedRow     = "rejected-row"
	deadParticipant = "dead-participant"
)

// retired is the name under which the dead participant is registered.
const retired = "retired"

var standingFaults = []string{outsideService, rejectedRow, deadParticipant}

// standingParts are the parts of the deployment that exist for the standing faults.
type standingParts struct {
	// customers and retired have the sidecars of those participants, and coordinators the clients, by the region's index.
	customers, retired []*proc.Node
	coordinators       []*client.Client
	receiver           failingReceiver
}

func (s Schedule) hasStanding(kind string) bool { return slices.Contains(s.Standing, kind) }

// needsPlannedMove reports whether a scenario requires a drain or a failback. Those wait for every participant's database.
func (f Fault) needsPlannedMove() bool {
	isMove := func(e Event) bool {
		return slices.Contains([]string{drainOutage, drainingStopEvent, failoverEvent}, e.Kind) // The suite returns a region's slots before it fails them over.
	}
	return f.Outage == failbackSourceOutage || f.Outage == failbackTargetOutage || slices.ContainsFunc(f.events(), isMove)
}

// drawStanding gives three schedules in four each standing fault that works with their scenarios.
func (s Schedule) drawStanding() []string {
	switch {
	case rand.New(rand.NewPCG(s.Seed, 3)).IntN(4) == 0:
		return nil
	case slices.ContainsFunc(s.Scenarios, Fault.needsPlannedMove):
		return []string{outsideService, rejectedRow}
	}
	return slices.Clone(standingFaults)
}

func (s Schedule) validateStanding() error {
	for _, kind := range s.Standing {
		if !slices.Contains(standingFaults, kind) {
			return fmt.Errorf(`"standing" has %q, but must have only these: %q`, kind, standingFaults)
		}
	}
	if len(s.Standing) > 0 && !s.Survives() {
		return fmt.Errorf(`"standing" requires %s`, survive)
	}
	if i := slices.IndexFunc(s.Scenarios, Fault.needsPlannedMove); i >= 0 && s.hasStanding(deadParticipant) {
		return fmt.Errorf("%s: it needs a drain or a failback, which would wait for the %s", s.Scenarios[i], deadParticipant)
	}
	return nil
}

// describeStanding returns the standing faults as the oracle sees them.
func (s Schedule) describeStanding() []oracle.Fault {
	return slices.Repeat([]oracle.Fault{{Kind: oracle.Standing, Until: oracle.Forever}}, len(s.Standing))
}

// startStanding first waits for full protection, so that only the standing faults can have lowered it.
func (p *player) startStanding(ctx context.Context) (err error) {
	if p.hasStanding(deadParticipant) {
		if p.standing.retired, err = p.startSidecars(ctx, retired); err != nil {
			return err
		}
	}
	if p.hasCustomers() {
		if err := p.startCustomers(ctx); err != nil {
			return err
		}
	}
	if err := p.awaitRegions(ctx, "the deployment is protected before its standing faults", func(r regionStatus) bool { return r.Survival.Survives }); err != nil {
		return err
	}
	if err := p.awaitSuccess(ctx, "region", "verify"); err != nil {
		return err
	}
	for _, sidecar := range p.standing.retired {
		sidecar.Kill()
	}
	if p.hasStanding(outsideService) {
		p.closers = append(p.closers, p.standing.receiver.start())
	}
	if !p.hasCustomers() {
		return nil
	}
	return p.openCustomers(ctx)
}
