package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/chaos/internal/fill"
	"github.com/lockstep-tx/lockstep/coordinator/bench/stats"
)

// placement has the homes of a payment's accounts and the site of the arbiter's leader, as seen from east, with the round trips that it may take.
type placement struct {
	name                             string
	buyerFar, merchantFar, leaderFar bool
	roundTrips                       float64
}

var placements = []placement{
	{name: "both here, and the arbiter's leader", roundTrips: 1},
	{name: "both here", leaderFar: true, roundTrips: 2},
	{name: "merchant far", merchantFar: true, leaderFar: true, roundTrips: 4},
	{name: "buyer far", buyerFar: true, leaderFar: true, roundTrips: 5},
	{name: "both far", buyerFar: true, merchantFar: true, leaderFar: true, roundTrips: 4},
}

func (b *benchmark) distance(ctx context.Context) error {
	for _, c := range []contender{b.previous(), b.current()} {
		if c.bin == "" {
			continue
		}
		c.topology.Links = true
		if err := b.withAccounts(ctx, c.bin, &c.topology, func(s *shop) error {
			near, err := b.medianLatency(ctx, s, placements[0])
			if err := errors.Join(err, s.SeparateSites(b.RTT)); err != nil {
				return err
			}
			if err := b.costAndLag(ctx, s, fmt.Sprintf("%s, %v apart", c.title, b.RTT)); err != nil {
				return err
			}
			return b.roundTrips(ctx, s, near, c.topology.Survive)
		}); err != nil {
			return fmt.Errorf("%s: %w", c.title, err)
		}
	}
	return nil
}

// costAndLag samples the lag after the cost, because a sample reads every balance.
func (b *benchmark) costAndLag(ctx context.Context, s *shop, title string) error {
	return b.atFixedRate(ctx, s, func(load *bench.Load) error {
		c, err := b.costOfWindow(ctx, s, load)
		if err != nil {
			return err
		}
		b.printCost(title, c)
		watching, cancel := context.WithTimeout(ctx, b.WarmUp)
		defer cancel()
		lag, err := s.client.WatchLag(ctx, watching.Done())
		if err == nil {
			fmt.Printf("  greatest replica lag: %.2f s\n", lag.Greatest.Seconds())
		}
		return err
	})
}

// medianLatency pays through east with one client. A far leader is at the third site, which is the worst case for both regions.
func (b *benchmark) medianLatency(ctx context.Context, s *shop, p placement) (time.Duration, error) {
	const samples = 15
	defer s.client.UseOnly(0)()
	leader := s.Arbiter[0]
	if p.leaderFar {
		leader = s.Arbiter[2]
	}
	if err := s.MoveArbiterLeader(ctx, leader); err != nil {
		return 0, err
	}
	var latencies []time.Duration
	for n := range samples {
		began := time.Now()
		if err := s.client.Pay(ctx, firstIn(!p.buyerFar, 7*n, b.Buyers, checkout.BuyerSlot), firstIn(!p.merchantFar, n, checkout.Merchants, checkout.MerchantSlot), pollPause); err != nil {
			return 0, err
		}
		latencies = append(latencies, time.Since(began))
	}
	return stats.Percentile(latencies, 50), nil
}

// roundTrips counts by how many round trips each median exceeds near, which was measured without any delay.
func (b *benchmark) roundTrips(ctx context.Context, s *shop, near time.Duration, hasTargets bool) error {
	for _, p := range placements {
		median, err := b.medianLatency(ctx, s, p)
		if err != nil {
			return err
		}
		what, trips := fmt.Sprintf("  round trips, %s (median %d ms)", p.name, median.Milliseconds()), math.Round(float64(median-near)/float64(b.RTT))
		if hasTargets {
			b.targets.AtMost(what, "%.0f", trips, p.roundTrips)
		} else {
			fmt.Printf("%s: %.0f\n", what, trips)
		}
	}
	return nil
}

// firstIn returns the first account from a number on whose home is east, or else west.
func firstIn(east bool, from, count int, slotOf func(int) int) int {
	for range count {
		if fill.InEast(slotOf(from%count)) == east {
			break
		}
		from++
	}
	return from % count
}
