package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/coordinator/bench/stats"
)

const (
	overloadFactor = 5
	lagLimit       = 5 * time.Second
	// crowdSeconds is how long the service needs, at its peak, to serve each of the retrying clients once.
	crowdSeconds = 8
)

func (b *benchmark) overload(ctx context.Context, s *shop) error {
	if b.peak == 0 {
		w, err := s.client.Workload(checkout.Merchants).Run(ctx, b.Clients, b.Duration)
		if err != nil {
			return err
		}
		b.peak = w.PerSecond()
	}
	var lag checkout.Lag
	var watcher errgroup.Group
	stop := make(chan struct{})
	watcher.Go(func() (err error) { lag, err = s.client.WatchLag(ctx, stop); return err })
	offered, err := s.client.Offer(ctx, overloadFactor*b.peak, b.Duration)
	if err == nil { // The last payments can exceed the limit only after the load has ended.
		err = bench.Sleep(ctx, lagLimit)
	}
	close(stop)
	if err = errors.Join(err, watcher.Wait()); err != nil {
		return err
	}
	b.reportOverload(offered, lag)
	resolved, err := s.client.Resolve(ctx, offered, b.Clients)
	if err != nil {
		return err
	}
	fmt.Printf("resolved %d requests without a final answer by repeating them\n", resolved)
	if err := s.client.Replicated(ctx); err != nil {
		return err
	}
	return b.fairness(ctx, s)
}

// fairness overloads the service with clients that retry. If they took turns, each payment would take one round of them all.
func (b *benchmark) fairness(ctx context.Context, s *shop) error {
	clients := int(crowdSeconds * b.peak)
	w, err := s.client.Workload(checkout.Merchants).Run(ctx, clients, b.Duration)
	if err != nil {
		return err
	}
	round, slowest := float64(clients)/w.PerSecond(), slices.Max(w.Latencies).Seconds()
	fmt.Printf("%d clients that retry: %v, slowest %.1f s; a round of all takes %.1f s\n", clients, w, slowest, round)
	b.targets.AtMost("slowest payment with its retries, in rounds", "%.1f", slowest/round, 2)
	return nil
}

func (b *benchmark) reportOverload(o *checkout.Offered, lag checkout.Lag) {
	fmt.Printf("offered %d orders at %.0f/s, %d times the peak of %.1f/s; the generator was at most %d ms late\n",
		o.Requests, overloadFactor*b.peak, overloadFactor, b.peak, o.Delay.Milliseconds())
	for _, kind := range slices.Sorted(maps.Keys(o.Answers)) {
		fmt.Printf("  %s: %d (%.1f%%)\n", kind, o.Answers[kind], 100*float64(o.Answers[kind])/float64(o.Requests))
	}
	if o.Unanswered != nil {
		fmt.Println("first request without an answer:", o.Unanswered)
	}
	if excess := o.Requests - o.Paid; excess > 0 {
		b.targets.AtLeast("share of the excess refused with 429 or 503 and Retry-After", "%.3f", float64(len(o.Refusals))/float64(excess), 0.95)
	}
	if len(o.Refusals) > 0 {
		fmt.Printf("time to a refusal, p50: %.1f ms\n", 1000*stats.Percentile(o.Refusals, 50).Seconds())
		b.targets.AtMost("time to a refusal, p99", "%.0f ms", 1000*stats.Percentile(o.Refusals, 99).Seconds(), 1000)
	}
	completed := float64(o.PaidInTime) / b.Duration.Seconds()
	b.targets.AtLeast(fmt.Sprintf("200 answers during the load (%.1f/s), against the peak", completed), "%.2f", completed/b.peak, 0.8)
	b.targets.Report(fmt.Sprintf("greatest replica lag, with samples up to %.1f s apart", lag.Gap.Seconds()),
		fmt.Sprintf("%.1f s", lag.Greatest.Seconds()), "under 5 s for both", max(lag.Greatest, lag.Gap) < lagLimit)
}
