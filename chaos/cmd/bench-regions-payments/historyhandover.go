package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/chaos/internal/fill"
)

func (s *historyCase) handovers(ctx context.Context) (err error) {
	from, to, slot := "west", "east", checkout.MerchantSlot(0)
	if fill.InEast(slot) {
		from, to = to, from
	}
	if s.merchantWait, err = s.handover(ctx, "the largest merchant", from, to, fmt.Sprint("--slots=", slot)); err != nil {
		return err
	}
	if err := s.failback(ctx, to, from); err != nil {
		return err
	}
	if s.regionWait, err = s.handover(ctx, "all slots of its region", from, to, ""); err != nil || !s.failsOverByHand() {
		return err
	}
	return s.failback(ctx, to, from)
}

// handover returns the slowest payment of a handover and the second after it.
func (s *historyCase) handover(ctx context.Context, what, from, to, flags string) (time.Duration, error) {
	target := s.east
	if to == s.west.Name {
		target = s.west
	}
	var adopted map[int]time.Time
	window, err := s.underLoad(ctx, s.WarmUp, func() (err error) {
		adopted, err = watchAdoptions(ctx, target.DB, func() error {
			return errors.Join(s.lockstep(ctx, "region handover --from %s --to %s %s", from, to, flags), bench.Sleep(ctx, time.Second))
		})
		return err
	})
	if err != nil {
		return 0, err
	}
	if len(window.Latencies) == 0 {
		return 0, errors.New("no payment ran during the handover")
	}
	slowest := slices.Max(window.Latencies)
	fmt.Printf("handover of %s:\n  payments with their retries: %v, slowest %.2f s\n", what, window, slowest.Seconds())
	return slowest, s.printPauses(ctx, adopted)
}

func (s *historyCase) failback(ctx context.Context, from, to string) error {
	if err := s.awaitHealthy(ctx, from, to); err != nil {
		return err
	}
	return s.lockstep(ctx, "region failback --from %s --to %s", from, to)
}

func (s *historyCase) awaitHealthy(ctx context.Context, from, to string) error {
	return bench.Await(ctx, time.Second, func() error { return s.lockstep(ctx, "region preflight --from %s --to %s", from, to) })
}
