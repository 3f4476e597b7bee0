package schedules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/oracle"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file has the order of events in each survive scenario.

// unavailableFor is long enough for a wrong promotion or failover to start.
const unavailableFor = 3 * survival.SilentFor

func (u *unattended) playOutage(ctx context.Context) error {
	if u.isRoutine() {
		if err := u.inject(ctx, u.Fault); err != nil {
			return err
		}
		return u.awaitProtected(ctx)
	}
	if len(u.events()) > 0 {
		return u.playTimeline(ctx)
	}
	switch u.Outage {
	case successiveOutage:
		if err := u.loseAndRejoin(ctx, killOutage, u.Region); err != nil {
			return err
		}
		return u.loseAndRejoin(ctx, killOutage, u.survivor)
	case failbackSourceOutage, failbackTargetOutage:
		return u.killDuringFailback(ctx)
	case promotionOutage:
		return u.promoteFromArbiter(ctx)
	case outdatedOutage:
		return u.killLastCurrent(ctx)
	case majorityOutage:
		return u.loseMajority(ctx)
	case restartOutage:
		return u.restartInTurn(ctx)
	case flappingOutage:
		return u.flap(ctx)
	case overloadOutage:
		return u.overload(ctx)
	}
	return u.loseAndRejoin(ctx, u.Outage, u.Region)
}

func (u *unattended) loseAndRejoin(ctx context.Context, kind, region string) error {
	heal, err := u.lose(ctx, kind, region)
	if err != nil {
		return err
	}
	return u.rejoin(ctx, heal)
}

func (u *unattended) killDuringFailback(ctx context.Context) error {
	heal, err := u.lose(ctx, killOutage, u.Region)
	if err != nil {
		return err
	}
	if err := heal(); err != nil {
		return err
	}
	victim := u.Region
	if u.Outage == failbackSourceOutage {
		victim = u.survivor
	}
	second, err := u.planOutage(ctx, killOutage, victim, "")
	if err != nil {
		return err
	}
	s, err := u.awaitArbiter(ctx, "the failback begins", func(s proc.Survival) bool { return s.Active[u.Region] > 0 || s.IsSettled() })
	if err != nil {
		return err
	}
	if s.IsSettled() {
		return fmt.Errorf("%w: the failback had ended, or a relapse delays it: %+v", ErrNoEffect, s)
	}
	u.effect("%s is killed when %d of %d slots have returned", victim, s.Active[u.Region], u.initialSlots(u.Region))
	if err := u.strike(ctx, second); err != nil {
		return err
	}
	return u.rejoin(ctx, second.heal)
}

func (u *unattended) promoteFromArbiter(ctx context.Context) error {
	healLink, err := u.lose(ctx, linkOutage, u.Region)
	if err != nil {
		return err
	}
	restart, err := u.lose(ctx, killOutage, u.survivor)
	if err != nil {
		return err
	}
	return u.rejoin(ctx, together(healLink, restart))
}

// killLastCurrent leaves only a region whose missing commits the arbiter no longer keeps.
func (u *unattended) killLastCurrent(ctx context.Context) error {
	healLink, err := u.lose(ctx, linkOutage, u.Region)
	if err != nil {
		return err
	}
	if _, err := u.awaitArbiter(ctx, "the arbiter reaches its budget", func(s proc.Survival) bool { return s.Regions[u.out].Trimmed }); err != nil {
		return err
	}
	death, err := u.planOutage(ctx, killOutage, u.survivor, "")
	if err != nil {
		return err
	}
	if err := errors.Join(death.fail(), healLink(), bench.Sleep(ctx, unavailableFor)); err != nil {
		return err
	}
	if err := u.requireUnavailable(ctx, u.out, "lockstep_no_current_region 1"); err != nil {
		return err
	}
	if _, err := u.awaitArbiter(ctx, "an outdated region is never promoted", func(s proc.Survival) bool { return s.IsOut(u.out) && s.Active[u.out] == 0 }); err != nil {
		return err
	}
	u.effect("the outdated %s answered 503, raised the alert and stayed out", u.out)
	return u.resume(ctx, u.survivor, death.heal)
}

func (u *unattended) loseMajority(ctx context.Context) error {
	members := []*proc.Node{u.d.Arbiter[u.indexOf(u.Region)], u.d.Arbiter[u.indexOf(u.To)]}
	loss := u.recorded("no arbiter majority", outage{fail: onEach(members, func(n *proc.Node) error { n.Kill(); return nil }),
		heal: onEach(members, func(n *proc.Node) error { return n.Start(ctx) })}, describe(majorityOutage, "", "")...)
	if err := loss.fail(); err != nil {
		return err
	}
	if err := bench.Sleep(ctx, max(unavailableFor, time.Duration(u.Seconds)*time.Second)); err != nil {
		return err
	}
	for _, region := range u.d.All() {
		if err := u.requireUnavailable(ctx, region.Name, "lockstep_survives_region 0"); err != nil {
			return err
		}
	}
	u.effect("without the arbiter's majority, every region answered 503 and raised the alert")
	return u.resume(ctx, u.To, loss.heal)
}

// resume ends an outage that has stopped all payments.
func (u *unattended) resume(ctx context.Context, region string, heal func() error) error {
	if err := heal(); err != nil {
		return err
	}
	u.outcome.Measures.Resumptions = nil
	if err := u.probe(ctx, region, time.Now()); err != nil {
		return err
	}
	return u.awaitProtected(ctx)
}

func (u *unattended) restartInTurn(ctx context.Context) error {
	nodes := slices.Clone(u.d.Arbiter)
	faults := map[*proc.Node][]oracle.Fault{} // The arbiter keeps its majority without one member.
	for _, region := range u.d.All() {
		nodes = append(nodes, region.Coordinators[0], region.Wallet)
		faults[region.Coordinators[0]], faults[region.Wallet] = describe(restartCoordinator, region.Name, ""), describe(restartService, region.Name, "")
	}
	for _, node := range nodes {
		u.recorder.Inject("restart " + node.Name)
		restarted := u.service.noteFaults(faults[node]...)
		if err := u.terminate(ctx, node); err != nil {
			return err
		}
		if err := node.Start(ctx); err != nil {
			return &Violation{node.Name + " starts again", err}
		}
		u.recorder.Heal("restart " + node.Name)
		restarted()
		if err := u.awaitProtected(ctx); err != nil {
			return err
		}
	}
	u.effect("%d processes were restarted in turn", len(nodes))
	return nil
}

// duration is that of a flapping link or an overload.
func (u *unattended) duration() time.Duration {
	return cmp.Or(time.Duration(u.Seconds)*time.Second, time.Minute)
}

// flap alternates cuts that are long enough for a failover with cuts that are too short.
func (u *unattended) flap(ctx context.Context) error {
	link := u.recorded("link cut", cutOf(u.linksBetween(u.Region, u.To)), describe(linkOutage, u.Region, u.To)...)
	random := rand.New(rand.NewPCG(u.Seed, 0))
	cuts := 0
	for end := time.Now().Add(u.duration()); time.Now().Before(end); cuts++ {
		down := []time.Duration{5 * survival.MoveCost, survival.MoveCost / 2}[cuts%2]
		up := time.Duration(3+random.IntN(30)) * time.Second
		if err := errors.Join(link.fail(), bench.Sleep(ctx, down), link.heal(), bench.Sleep(ctx, min(up, time.Until(end)))); err != nil {
			return err
		}
	}
	u.effect("the link was cut %d times", cuts)
	return u.awaitProtected(ctx)
}

// overload adds to the running load.
func (u *unattended) overload(ctx context.Context) error {
	loadCtx, cancel := context.WithTimeout(ctx, u.duration())
	defer cancel()
	u.recorder.Inject(overloadOutage)
	u.offer(loadCtx, (OverloadFactor-1)*u.Rate, overloadInFlight)
	u.recorder.Heal(overloadOutage)
	u.effect("%d requests a second were offered for %v", OverloadFactor*u.Rate, u.duration())
	return u.awaitProtected(ctx)
}
