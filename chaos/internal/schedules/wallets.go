package schedules

import (
	"context"
	"slices"

	"github.com/lockstep-tx/lockstep/chaos/tap"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

// This file connects the clients to Setup.Wallets, and counts what they have exercised there.

func (s Schedule) usesWallets() bool { return s.Workload == walletsWorkload }

// hasService reports whether the payment service runs.
func (s Schedule) hasService() bool {
	return s.has(interruptedHandover) || !s.Brief && !s.has(runbookDiskLoss)
}

func (p *player) joinWallets(ctx context.Context) (err error) {
	for i, region := range p.d.Regions {
		region.Tap.Set(tap.Rules{Batch: true})
		if p.native[i], err = client.Dial(region.GRPC[0], promptReconnect); err != nil {
			return err
		}
		p.closers = append(p.closers, p.native[i].Close)
	}
	if err := p.startPoints(ctx); err != nil {
		return err
	}
	if p.hasService() {
		if err := p.startShops(ctx); err != nil {
			return err
		}
	}
	return p.retry(ctx, func() error { return p.addMoney(ctx, west, p.opening) })
}

// requireExercised returns ErrNoEffect unless the scenario has had every situation that it is meant to test.
func (p *player) requireExercised(f Fault) error {
	p.counts["batches"] = int64(p.batches())
	want := []string{"batches", "retries in the other region"}
	if p.hasService() {
		want = append(want, "refund committed")
	}
	for _, kind := range p.protocols() {
		want = append(want, kind.name+" committed")
	}
	switch f.Kind {
	case interruptedHandover:
		for _, step := range handoverSteps {
			want = append(want, partition+" at "+step, kill+" at "+step)
		}
	case runbookLoss:
		want = append(want, "in doubt", "settled", "cancelled branches posted")
	}
	missing := slices.DeleteFunc(want, func(name string) bool { return p.counted(name) > 0 })
	return need(len(missing) == 0, "%w: the run had none of these: %q", ErrNoEffect, missing)
}

// countAnswers counts every attempt, including those of the script and the final checks.
func (p *player) countAnswers() {
	for _, o := range p.orders {
		for _, answer := range o.Answers {
			p.count(Attempts)
			if answer.Error != "" {
				p.count(Unanswered)
			}
		}
	}
	p.effect("%d requests were sent %d times; %d needed a settlement", len(p.orders), p.counted(Attempts), p.counted("settled"))
}
