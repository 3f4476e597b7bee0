package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/lockstep-tx/lockstep/coordinator/bench/stats"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/failover/conduct"
)

// This file measures each slot's pause: from its drain until the target has served a transaction and adopted the accounts.

const adoptionPoll = 50 * time.Millisecond

// watchAdoptions runs move, and returns when a participant's database was first seen as the home of each slot.
func watchAdoptions(ctx context.Context, url string, move func() error) (_ map[int]time.Time, err error) {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, conn.Close(ctx)) }()
	adopted, moved := map[int]time.Time{}, make(chan error, 1)
	go func() { moved <- move() }()
	for {
		var homes []int
		if err := conn.QueryRow(ctx, "SELECT array_agg(slot) FROM dtm_barrier.lockstep_fence WHERE NOT copied").Scan(&homes); err != nil {
			return nil, errors.Join(fmt.Errorf("read the homes: %w", err), <-moved)
		}
		for _, n := range homes {
			if adopted[n].IsZero() {
				adopted[n] = time.Now()
			}
		}
		select {
		case err := <-moved:
			return adopted, err
		case <-time.After(adoptionPoll):
		}
	}
}

// printPauses reports on the latest operation.
func (s *historyCase) printPauses(ctx context.Context, adopted map[int]time.Time) error {
	var runs []failover.Run
	if err := s.deployment.AskArbiter(ctx, func(ctx context.Context, a *arbiter.Arbiter) (err error) {
		runs, err = (&conduct.Conductor{Arbiter: a}).Runs(ctx)
		return err
	}); err != nil {
		return err
	}
	var pauses []time.Duration
	for _, batch := range slices.MaxFunc(runs, func(a, b failover.Run) int { return cmp.Compare(a.BegunMillis, b.BegunMillis) }).Batches {
		var lastAdopted int64
		for _, n := range batch.Slots {
			if adopted[n].IsZero() {
				return fmt.Errorf("slot %d was not adopted", n)
			}
			lastAdopted = max(lastAdopted, adopted[n].UnixMilli())
			pauses = append(pauses, time.Duration(max(batch.Served, adopted[n].UnixMilli())-batch.Frozen)*time.Millisecond)
		}
		if s.Details {
			fmt.Printf("  batch from slot %d, drained at %s: given after %d ms, served after %d ms, adopted after %d ms\n", batch.Slots[0],
				time.UnixMilli(batch.Frozen).Format("15:04:05.000"), batch.Given-batch.Frozen, batch.Served-batch.Frozen, lastAdopted-batch.Frozen)
		}
	}
	fmt.Printf("  pauses of %d slots: p50 %.2f s, longest %.2f s\n", len(pauses), stats.Percentile(pauses, 50).Seconds(), slices.Max(pauses).Seconds())
	return nil
}
