package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

func (b *benchmark) transfers(ctx context.Context) error {
	baseline, current, err := b.compare(func(bin string) (w bench.Window, err error) {
		err = b.withDeployment(ctx, bin, creditsService, func(d *proc.Deployment) (err error) {
			w, err = b.measureTransfers(ctx, d)
			return err
		})
		return w, err
	})
	if err == nil {
		b.targets.AtLeast("transfers on the replicated example, against the baseline", "%.2f", current.PerSecond()/baseline.PerSecond(), 5)
	}
	return err
}

func (b *benchmark) measureTransfers(ctx context.Context, d *proc.Deployment) (w bench.Window, err error) {
	c := newCredits(participantURLs(d), b.Buyers)
	for _, r := range d.Regions {
		coordinator, dialErr := client.Dial(r.GRPC[0])
		if dialErr != nil {
			return w, dialErr
		}
		defer func() { err = errors.Join(err, coordinator.Close()) }()
		c.coordinators = append(c.coordinators, coordinator)
	}
	if err := c.open(ctx); err != nil {
		return w, err
	}
	workload := bench.Workload{Operation: c.transfer, Replicated: c.replicated}
	if _, err := workload.Run(ctx, b.Clients, b.WarmUp); err != nil {
		return w, fmt.Errorf("warm-up: %w", err)
	}
	if w, err = workload.Run(ctx, b.Clients, b.Duration); err == nil {
		fmt.Printf("checked: every region has exactly the %d committed transfers; %d were aborted\n", c.committed.Load(), c.aborted.Load())
	}
	return w, err
}
