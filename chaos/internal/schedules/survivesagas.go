package schedules

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/sagas"
	process "github.com/lockstep-tx/lockstep/coordinator/bench/proc"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file adds sagas and DTM's messages to the scenarios under --survive region.

const (
	sagasAreAccepted = "sagas are accepted, and run up to their waiting step"
	sagasFinish      = "every acknowledged saga and message finishes"
)

// SagaMeasures are the figures of Schedule.WaitingSagas.
type SagaMeasures struct {
	// Accepted is less than Schedule.WaitingSagas if the coordinator kept answering 429.
	Accepted              int
	Submitting, Finishing time.Duration
	// PeakBytes is the largest resident set of any coordinator process, including the killed one.
	PeakBytes int64
}

// hasSagaLoad is false in the benchmark, whose figures are those of payments.
func (s Schedule) hasSagaLoad() bool { return s.Survives() && s.Rate == 0 }

func (p *player) startSagas() {
	p.sagas = sagas.Start(sagas.Config{HTTP: p.http, HangAfter: p.HangAfter, MayForget: p.keepFinished > 0})
	p.closers = append(p.closers, func() error { p.sagas.Close(); return nil })
}

func (p *player) dtmURLs() (urls []string) {
	for region := range p.Regions {
		urls = append(urls, p.dtmURL(region, ""))
	}
	return urls
}

func (p *player) initialSlotsOf(region int) sagas.Slots {
	return func(n int) bool { return n%p.Regions == region }
}

// startWaitingSagas runs before the load, because it saturates the machine.
func (p *player) startWaitingSagas(ctx context.Context, region string) (err error) {
	m, i, began := &p.outcome.Measures.Sagas, p.indexOf(region), time.Now()
	if m.Accepted, err = p.sagas.StartLong(ctx, p.dtmURL(i, ""), p.initialSlotsOf(i), p.WaitingSagas); err != nil {
		return &Violation{sagasAreAccepted, fmt.Errorf("after %d sagas: %w", m.Accepted, err)}
	}
	m.Submitting = time.Since(began)
	p.effect("%s accepted %d of %d waiting sagas in %.0f s", region, m.Accepted, p.WaitingSagas, m.Submitting.Seconds())
	return p.awaitProtected(ctx)
}

// interruptSagas leaves sagas half done in every region's slots, because a link fault can take either end out.
func (u *unattended) interruptSagas(ctx context.Context, through string) error {
	for region := range u.Regions {
		if err := u.sagas.StartInterrupted(ctx, u.dtmURL(u.indexOf(through), ""), u.initialSlotsOf(region)); err != nil {
			return &Violation{sagasAreAccepted, err}
		}
	}
	return nil
}

// halfDoneSagas counts the half-done sagas of each region that owns slots.
func (p *player) halfDoneSagas(ctx context.Context) (byRegion map[string]int, _ error) {
	var owners *slot.Map
	if err := p.await(ctx, "the arbiter answers", func() error {
		return p.d.AskArbiter(ctx, func(ctx context.Context, a *arbiter.Arbiter) (err error) {
			owners, err = new(arbiter.OwnersPoll).Read(ctx, a)
			return err
		})
	}); err != nil {
		return nil, err
	}
	byRegion = map[string]int{}
	for n, count := range p.sagas.HalfDone() {
		byRegion[owners[n].Region] += count
	}
	return byRegion, nil
}

// requireHalfDone fails if the region that is out had slots, but no half-done saga in them.
func (u *unattended) requireHalfDone(atLoss map[string]int) error {
	n, hadSlots := atLoss[u.out]
	if hadSlots && n == 0 {
		return fmt.Errorf("%w: no saga was half done in %s when it was lost", ErrNoEffect, u.out)
	}
	u.effect("%d sagas were half done in %s when it was lost", n, u.out)
	return nil
}

// finishSagas has one region finish every saga and message. The load must have stopped.
func (p *player) finishSagas(ctx context.Context, region string) error {
	if err := p.sagas.Finish(ctx, p.dtmURL(p.indexOf(region), "")); err != nil {
		return &Violation{sagasFinish, err}
	}
	return nil
}

// compareSurvivorsSagas checks the sagas and messages while a region is out.
func (p *player) compareSurvivorsSagas(ctx context.Context, survivor string) error {
	if err := p.finishSagas(ctx, survivor); err != nil {
		return err
	}
	result := p.sagas.Check()
	if result.Count > 0 {
		return &Violation{sagas.Promise, fmt.Errorf("%d violations %s: %q", result.Count, duringOutage, result.Violations)}
	}
	p.effect("%s alone finished every saga and message: %s", survivor, result.Arming)
	return nil
}

// compareSagas checks the sagas and messages at the end of a scenario.
func (p *player) compareSagas(ctx context.Context, f Fault) error {
	began := time.Now()
	if err := p.finishSagas(ctx, f.Region); err != nil {
		return err
	}
	if p.WaitingSagas > 0 {
		p.outcome.Measures.Sagas.Finishing = time.Since(began)
	} else {
		for _, coordinator := range p.dtmURLs() {
			if err := p.sagas.AskAgain(ctx, coordinator); err != nil {
				return &Violation{sagasFinish, err}
			}
		}
	}
	result := p.sagas.Check()
	p.outcome.Checks = append(p.outcome.Checks, result)
	if result.Count > 0 {
		return &Violation{sagas.Promise, errors.New(result.Violations[0])}
	}
	return nil
}

// notePeakMemory must run before a coordinator is killed, and at the end. Further calls show in which phase the peak arose.
// It measures only with Schedule.WaitingSagas.
func (p *player) notePeakMemory() error {
	if p.WaitingSagas == 0 {
		return nil
	}
	m := &p.outcome.Measures.Sagas
	for _, region := range p.d.All() {
		peak, err := process.PeakRSSBytes(region.Coordinators[0].PID())
		if err != nil {
			return fmt.Errorf("read the memory of the coordinator in %s: %w", region.Name, err)
		}
		p.say("the coordinator in %s has had at most %d MB resident", region.Name, peak/1e6)
		m.PeakBytes = max(m.PeakBytes, peak)
	}
	return nil
}
