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
	baseline, current, err := b.compare(func(bin string) (bench.Window, error) {
		return b.transfersOn(ctx, bin, creditsService, exampleOpening)
	})
	if err == nil {
		b.targets.AtLeast("transfers on the replicated example, against the baseline", "%.2f", current.PerSecond()/baseline.PerSecond(), 5)
	}
	return err
}

// transfersOn measures a service on a new deployment. opening is the format of the body that opens an account.
func (b *benchmark) transfersOn(ctx context.Context, bin string, service proc.Service, opening string) (w bench.Window, err error) {
	err = b.withDeployment(ctx, bin, service, func(d *proc.Deployment) (err error) {
		w, err = b.measureCredits(ctx, d, newCredits(participantURLs(d), b.Buyers), opening)
		return err
	})
	return w, err
}

func (b *benchmark) measureCredits(ctx context.Context, d *proc.Deployment, c *credits, opening string) (w bench.Window, err error) {
	for _, r := range d.Regions {
		coordinator, dialErr := client.Dial(r.GRPC[0])
		if dialErr != nil {
			return w, dialErr
		}
		defer func() { err = errors.Join(err, coordinator.Close()) }()
		c.coordinators = append(c.coordinators, coordinator)
	}
	if err := c.open(ctx, opening); err != nil {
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
