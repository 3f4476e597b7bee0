package main

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
)

func (s *shop) await(ctx context.Context, done func(checkout.Books) bool) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	client := bench.NewHTTP(nil)
	for regions := participantURLs(s.Deployment); len(regions) > 0; {
		state, err := checkout.ReadBooks(ctx, client, regions[0])
		if err != nil {
			return err
		}
		if done(state) {
			regions = regions[1:]
		} else if err := bench.Sleep(ctx, 250*time.Millisecond); err != nil {
			return fmt.Errorf("the books do not match the answers: %+v: %w", state, err)
		}
	}
	return nil
}

// awaitBooked waits until the merchants' books in both regions have every payment.
func (s *shop) awaitBooked(ctx context.Context) error {
	began := time.Now()
	err := s.await(ctx, func(b checkout.Books) bool {
		return b.Complete() && b.Spent() == s.client.Sold()*checkout.Price
	})
	if err == nil {
		fmt.Printf("all booked %.1f s after the load\n", time.Since(began).Seconds())
	}
	return err
}
