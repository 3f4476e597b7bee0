package schedules

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file starts the payment service's own deployment.

const accountsPerRegion = 4

func (p *player) deploy(ctx context.Context) (err error) {
	key := filepath.Join(p.Dir, "signing.pem")
	if err := writeSigningKey(key); err != nil {
		return err
	}
	var flags []string
	if p.MaxUnreplicatedAge != "" {
		flags = append(flags, "--max-unreplicated-age", p.MaxUnreplicatedAge)
	}
	if p.Survives() {
		flags = append(flags, proc.SurviveFlags...)
	}
	if p.hasEvent(drainingStopEvent) {
		flags = append(flags, drainOnStop)
	}
	if p.ArbiterBudgetMib > 0 {
		flags = append(flags, "--arbiter-budget-mib", fmt.Sprint(p.ArbiterBudgetMib))
	}
	if p.KeepFinished != "" {
		if p.keepFinished, err = time.ParseDuration(p.KeepFinished); err != nil {
			return err
		}
		flags = append(flags, "--keep-finished", p.KeepFinished)
	}
	service := proc.JoinedPayments(func() []string { return []string{"--signing-key", key} })
	if p.AllRequests {
		if service, err = p.withChannels(ctx, service, p.Regions); err != nil {
			return err
		}
	}
	p.d, err = proc.New(ctx, proc.Config{Dir: p.Dir, Bin: p.Bin, Env: p.Env, Now: func() int64 { return int64(time.Since(p.began)) },
		Linked: &proc.Linked{
			Devctl: p.Devctl, KafkaLibs: p.KafkaLibs, StartLimit: p.HangAfter, Regions: regionNames[:p.Regions],
			TwoBrokers: regionsWith(kafkaLeader, p.Scenarios), Volumes: regionsWith(fullDisk, p.Scenarios), Clocks: regionsWith(wrongClock, p.Scenarios),
			Service: service, Flags: flags, ThreeArbiters: p.Survives(),
			ParticipantLinks: p.needsParticipantLinks(), MemberLinks: p.RoundTripMillis > 0,
		}})
	p.closers = append(p.closers, p.d.Close)
	if err != nil {
		return err
	}
	if p.hasSagaLoad() || p.WaitingSagas > 0 {
		p.startSagas()
	}
	if p.hasEvent(unusedOutage) {
		if p.unused, err = p.startSidecars(ctx, "unused"); err != nil {
			return err
		}
	}
	if err := p.openAccounts(ctx); err != nil {
		return err
	}
	if len(p.Standing) > 0 {
		if err := p.startStanding(ctx); err != nil {
			return fmt.Errorf("start the standing faults: %w", err)
		}
	}
	if p.RoundTripMillis == 0 {
		return nil
	}
	return p.d.SeparateSites(time.Duration(p.RoundTripMillis) * time.Millisecond)
}

func (p *player) openAccounts(ctx context.Context) error {
	for i, region := range p.d.All() {
		p.shops = append(p.shops, region.Wallet)
		for n := 0; len(region.Accounts) < accountsPerRegion; n++ {
			if id := fmt.Sprint(region.Name, n); slot.Of(id)%len(p.d.All()) == i {
				region.Accounts = append(region.Accounts, id)
				p.expectAccount(id)
			}
		}
	}
	if err := p.openShops(ctx); err != nil || !p.AllRequests {
		return err
	}
	return p.allowTopUps(ctx)
}
