package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/time/rate"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

const (
	// retryPause is the service's Retry-After.
	retryPause = time.Second
	// offeringClients keeps the offered rate up while some payments wait.
	offeringClients = 1024
)

// pay is a bench.Operation for any buyer. As in the history, a fifth of the orders are at merchant 0.
func (s *historyCase) pay(ctx context.Context, _ int) (bool, error) {
	merchant := 0
	if rand.IntN(5) != 0 {
		merchant = 1 + rand.IntN(checkout.Merchants-1)
	}
	err := s.client.Pay(ctx, rand.IntN(s.orders), merchant, retryPause)
	return err == nil, err
}

func (s *historyCase) throughput(ctx context.Context) error {
	workload := bench.Workload{Operation: s.pay, Replicated: s.replicated}
	if _, err := workload.Run(ctx, s.Clients, s.WarmUp); err != nil {
		return fmt.Errorf("warm-up: %w", err)
	}
	window, err := costOf(ctx, s.deployment, func() (bench.Window, error) { return workload.Run(ctx, s.Clients, s.Duration) })
	if err != nil {
		return err
	}
	s.peak = window.PerSecond()
	s.offered = s.peak / 2
	s.printCost("payments", window)
	fmt.Printf("offering %.1f/s from here on\n", s.offered)
	return nil
}

// underLoad runs f at the offered rate. It returns every payment that overlapped with f.
func (s *historyCase) underLoad(ctx context.Context, warmUp time.Duration, f func() error) (bench.Window, error) {
	load := bench.StartLoad(ctx, offeringClients, rate.Limit(s.offered), s.pay)
	if err := bench.Sleep(ctx, warmUp); err != nil {
		return bench.Window{}, errors.Join(err, load.Stop())
	}
	window, err := load.During(func() error { return errors.Join(f(), load.Stop()) })
	if err != nil {
		return window, err
	}
	return window, s.replicated(ctx)
}

// lacks returns how much of the paid amount is missing from a counter, summed over a region's accounts of one kind.
func (s *historyCase) lacks(ctx context.Context, r *proc.Region, kind, counter string) (int64, error) {
	var sum int64
	err := bench.Query(ctx, r.DB, "SELECT sum((state::json ->> $2::text)::bigint) FROM shop_account WHERE kind = $1", []any{&sum}, nil, kind, counter)
	return (int64(s.orders)+s.client.Sold())*checkout.Price - sum, err
}

func (s *historyCase) awaitTotal(ctx context.Context, kind, counter string) error {
	return bench.Await(ctx, 100*time.Millisecond, func() error {
		for _, r := range s.deployment.Regions {
			if missing, err := s.lacks(ctx, r, kind, counter); err != nil {
				return fmt.Errorf("add up the %ss in %s: %w", kind, r.Name, err)
			} else if missing != 0 {
				return fmt.Errorf("the %ss in %s have %s %d less than the clients paid", kind, r.Name, counter, missing)
			}
		}
		return nil
	})
}

func (s *historyCase) replicated(ctx context.Context) error {
	return s.awaitTotal(ctx, "merchant", "received")
}

func (s *historyCase) countMoney(ctx context.Context) error {
	return errors.Join(s.replicated(ctx), s.awaitTotal(ctx, "buyer", "spent"))
}
