package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/chaos/internal/planted"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file has the phases that compare a payment's cost with that of --previous.

// costs has the rounds of one release.
type costs []cost

func (all costs) mean(of func(cost) float64) (mean float64) {
	for _, c := range all {
		mean += of(c) / float64(len(all))
	}
	return mean
}

// contender is one side of a comparison. It is left out if it has no programs.
type contender struct {
	title, bin string
	topology   proc.Compact
}

// previous is the release with its defaults.
func (b *benchmark) previous() contender {
	return contender{"previous", b.Previous, proc.Compact{Postgres: b.postgres, Service: proc.JoinedPayments(nil), ThreeArbiters: true}}
}

// current has the recommended settings.
func (b *benchmark) current() contender {
	c := contender{"current with --survive region", b.Bin, b.previous().topology}
	c.topology.Survive = true
	return c
}

// comparison has the rounds of two contenders.
type comparison struct{ base, other costs }

func (c comparison) ratio(of func(cost) float64) float64 { return c.other.mean(of) / c.base.mean(of) }

// alternate measures two contenders on new deployments, in the order ABBA, because the machine's speed drifts.
func (b *benchmark) alternate(ctx context.Context, base, other contender, measure func(context.Context, *shop) (cost, error)) (result comparison, _ error) {
	for i := range 2 * b.Rounds {
		next, rounds := other, &result.other
		if i%4 == 0 || i%4 == 3 {
			next, rounds = base, &result.base
		}
		if next.bin == "" {
			continue
		}
		if err := b.withAccounts(ctx, next.bin, &next.topology, func(s *shop) error {
			c, err := measure(ctx, s)
			if err != nil {
				return err
			}
			b.printCost(next.title, c)
			*rounds = append(*rounds, c)
			if next.bin != b.Bin {
				return nil
			}
			return b.reportUpkeep(ctx, s)
		}); err != nil {
			return result, fmt.Errorf("%s: %w", next.title, err)
		}
	}
	if result.base == nil {
		fmt.Println("nothing is compared without --previous")
	}
	return result, nil
}

// reportUpkeep shows that a result was not bought with memory or with a backlog of verification.
func (b *benchmark) reportUpkeep(ctx context.Context, s *shop) error {
	verified, err := planted.ScannerOf(s.Regions[0]).Verified(ctx)
	if err != nil {
		return err
	}
	b.targets.AtMost("  age of verified-up-to", "%.0f s", time.Since(verified).Seconds(), recentLimit.Seconds())
	var r results
	if err := r.readMemory(slices.Concat(nodesOf(s.Regions[0]), nodesOf(s.Regions[1]), s.Arbiter)...); err != nil {
		return err
	}
	b.targets.AtMost("  memory of the largest process", "%.0f MB", float64(r.memory)/1e6, 512)
	return nil
}

// atFixedRate runs f during the ordinary load. The warm-up is long enough for booking and verification to reach their usual pace.
func (b *benchmark) atFixedRate(ctx context.Context, s *shop, f func(*bench.Load) error) error {
	return underLoad(ctx, s.client, ordinaryClients, rate.Limit(b.Rate), func(load *bench.Load) error {
		if err := bench.Sleep(ctx, 3*b.WarmUp); err != nil {
			return err
		}
		return f(load)
	})
}

func (b *benchmark) costOfWindow(ctx context.Context, s *shop, load *bench.Load) (cost, error) {
	return b.measureCost(ctx, s, func() (bench.Window, error) {
		return load.During(func() error { return bench.Sleep(ctx, b.steadyWindow()) })
	})
}

func (b *benchmark) ordinaryCost(ctx context.Context, s *shop) (c cost, err error) {
	err = underLoad(ctx, s.client, ordinaryClients, rate.Limit(b.Rate), func(load *bench.Load) (err error) {
		if err = bench.Sleep(ctx, b.LeadIn); err == nil {
			c, err = b.costOfWindow(ctx, s, load)
		}
		return err
	})
	return c, err
}

func (b *benchmark) peakCost(ctx context.Context, s *shop) (cost, error) {
	workload := s.client.Workload(checkout.Merchants)
	if _, err := workload.Run(ctx, b.Clients, b.LeadIn); err != nil {
		return cost{}, fmt.Errorf("lead-in: %w", err)
	}
	return b.measureCost(ctx, s, func() (bench.Window, error) { return workload.Run(ctx, b.Clients, b.steadyWindow()) })
}

func (b *benchmark) ordinary(ctx context.Context) error {
	c, err := b.alternate(ctx, b.previous(), b.current(), b.ordinaryCost)
	if err != nil {
		return err
	}
	if c.base != nil {
		b.targets.AtMost(fmt.Sprintf("CPU per payment at %.0f a second, against the previous release", b.Rate), "%.2f", c.ratio(cost.cpuMilliseconds), 0.85)
	}
	b.targets.AtMost("SQL statements per payment", "%.1f", c.other.mean(cost.statementsEach), 63)
	b.targets.AtMost("writing commits per payment", "%.2f", c.other.mean(cost.commitsEach), 2.9)
	b.targets.AtMost("arbiter writes per payment", "%.2f", c.other.mean(cost.arbiterWritesEach), 1.4)
	return nil
}

func (b *benchmark) peakAgainstPrevious(ctx context.Context) error {
	c, err := b.alternate(ctx, b.previous(), b.current(), b.peakCost)
	if err == nil && c.base != nil {
		b.targets.AtLeast("peak rate, against the previous release", "%.2f", c.ratio(cost.PerSecond), 1.1)
		b.targets.AtMost("database growth per payment, against the previous release", "%.2f", c.ratio(cost.growthKB), 1)
	}
	return err
}

// steadyWindow is a minute by default, which is one cycle of PostgreSQL's autovacuum. In a part of that cycle,
// the growth depends on whether a vacuum has just freed space.
func (b *benchmark) steadyWindow() time.Duration { return 2 * b.Duration }
