package schedules

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file has the steps of a scenario under lockstep serve --survive region.

const takesAllSlots = "the current regions take all slots without a command"

// unattended is a survive scenario in progress.
type unattended struct {
	*player
	Fault
	stopClients func()
	// out and survivor are the regions of the latest failover.
	out, survivor string
}

// survive plays a scenario. stopClients ends the running load.
func (p *player) survive(ctx context.Context, f Fault, stopClients func()) error {
	u := &unattended{player: p, Fault: f, stopClients: stopClients}
	starvation, stopSampling := watchStarvation(ctx), watchCPU(ctx, p.service.now)
	defer func() {
		u.stopClients()
		p.outcome.Measures.Load = p.meter.take()
		cpu, err := stopSampling()
		if err != nil {
			p.effect("no late request is excused by the machine's load: %v", err)
		}
		if why := starvation(); p.Rate == 0 { // The benchmark reports a missed target instead.
			p.judgeService(why, cpu)
		}
	}()
	for _, step := range []func(context.Context) error{u.warmUp, u.playOutage, p.everyRoutePays, p.requireStanding, p.countSteps} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	if most, isLimited := f.MostFailovers(); isLimited && p.Rate == 0 && p.counted(Failovers) > most {
		return &Violation{"no region is failed over without need", fmt.Errorf("%d failovers, want at most %d", p.counted(Failovers), most)}
	}
	return nil
}

func (u *unattended) warmUp(ctx context.Context) error {
	if u.Rate > 0 {
		return u.measureBaseline(ctx)
	}
	return u.more(ctx, "the load opens accounts", 2, countOf(accountOpening))
}

func (u *unattended) startLoad(ctx context.Context) { u.stopClients = u.startClients(ctx) }

// lose starts an outage of a region, and returns its end once the survivor has passed all checks.
func (u *unattended) lose(ctx context.Context, kind, region string) (heal func() error, _ error) {
	if u.hasSagaLoad() {
		if err := u.interruptSagas(ctx, region); err != nil {
			return nil, err
		}
	}
	o, err := u.planOutage(ctx, kind, region, u.To)
	if err != nil {
		return nil, err
	}
	if u.sagas == nil {
		return o.heal, u.strike(ctx, o)
	}
	halfDone, err := u.halfDoneSagas(ctx)
	if err := errors.Join(err, u.notePeakMemory()); err != nil {
		return nil, err
	}
	if err := u.strike(ctx, o); err != nil {
		return nil, err
	}
	return o.heal, u.requireHalfDone(halfDone)
}

// strike starts a prepared outage, and checks the survivor.
func (u *unattended) strike(ctx context.Context, o outage) error {
	u.meter.watchWaits(false)
	began := time.Now()
	if err := o.fail(); err != nil {
		return err
	}
	u.say("the outage has begun")
	if err := u.awaitSurvivor(ctx, o); err != nil {
		return err
	}
	u.effect("%s was out after %.1f s", u.out, time.Since(began).Seconds())
	if u.hasSagaLoad() {
		u.sagas.Release()
	}
	if err := u.probe(ctx, u.survivor, began); err != nil {
		return err
	}
	if err := u.requireHeadline(ctx); err != nil {
		return err
	}
	if len(u.shops)-max(1, len(o.failed)) == 1 {
		isUnprotected := func(r regionStatus) bool { return !r.Survival.Survives && !r.Survival.Partly }
		if err := u.awaitRegions(ctx, "status says that a further loss is not survived", isUnprotected); err != nil {
			return err
		}
	}
	if err := bench.Sleep(ctx, time.Duration(u.Seconds)*time.Second-time.Since(began)); err != nil {
		return err
	}
	if err := u.pauseAndCompare(ctx); err != nil {
		return err
	}
	if slices.Contains(expiredOutages, u.Outage) {
		if err := bench.Sleep(ctx, 2*u.keepFinished+5*time.Second); err != nil { // The journal is trimmed at least once per retention.
			return err
		}
	}
	u.startLoad(ctx)
	return nil
}

func (u *unattended) pauseAndCompare(ctx context.Context) error {
	u.stopClients()
	u.recorder.Step("clients paused: the suite compares the money")
	if err := u.compareSurvivor(ctx, u.survivor); err != nil || !u.hasSagaLoad() {
		return err
	}
	return u.compareSurvivorsSagas(ctx, u.survivor)
}

// awaitSurvivor sets out and survivor. The first current region takes the slots.
func (u *unattended) awaitSurvivor(ctx context.Context, o outage) error {
	suspects := slices.Concat(o.failed, o.ends)
	s, err := u.awaitArbiter(ctx, "the failed region is put out, and another is current", func(s proc.Survival) bool {
		return slices.ContainsFunc(suspects, s.IsOut) && !slices.ContainsFunc(o.failed, s.IsCurrent) && slices.ContainsFunc(regionNames, s.IsCurrent)
	})
	if err != nil {
		return err
	}
	u.out = suspects[slices.IndexFunc(suspects, s.IsOut)]
	u.survivor = regionNames[slices.IndexFunc(regionNames, s.IsCurrent)]
	return nil
}

// probe waits until a region has served every route for every account. The benchmark's load has all routes, and is measured instead.
func (u *unattended) probe(ctx context.Context, region string, since time.Time) error {
	if u.Rate > 0 {
		return u.measureFailover(ctx, since)
	}
	if err := u.forEachAccount(ctx, func(ctx context.Context, buyer, merchant string) error {
		return u.requireAnswer(ctx, region, u.newPayment(buyer, merchant, 100), history.Committed)
	}); err != nil {
		return err
	}
	allPaid := time.Since(since)
	if _, err := u.awaitArbiter(ctx, takesAllSlots, proc.Survival.ServesAllSlots); err != nil {
		return err
	}
	if err := u.forEachAccount(ctx, func(ctx context.Context, buyer, merchant string) error {
		return u.useEveryRoute(ctx, region, buyer, merchant)
	}); err != nil {
		return err
	}
	u.effect("in %s, every account had paid after %.1f s, and had used every route after %.1f s", region, allPaid.Seconds(), time.Since(since).Seconds())
	return nil
}

// rejoin ends an outage, and waits for the recovery and the failback.
func (u *unattended) rejoin(ctx context.Context, heal func() error) error {
	if err := heal(); err != nil {
		return err
	}
	healed := time.Now()
	u.say("the outage has ended")
	if err := u.awaitCurrent(ctx); err != nil {
		return err
	}
	u.outcome.Measures.Rejoin = max(u.outcome.Measures.Rejoin, time.Since(healed))
	u.effect("every region was current %.1f s after the return", time.Since(healed).Seconds())
	u.meter.watchWaits(true)
	if u.Rate > 0 && u.out != "" && !u.hasStanding(deadParticipant) {
		if err := u.measureFailback(ctx); err != nil {
			return err
		}
	}
	return u.awaitProtected(ctx)
}
