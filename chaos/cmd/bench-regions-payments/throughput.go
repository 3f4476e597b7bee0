package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
)

func (b *benchmark) throughput(ctx context.Context, s *shop) error {
	c, err := b.measureCost(ctx, s, func() (bench.Window, error) {
		return s.client.Workload(checkout.Merchants).Run(ctx, b.Clients, b.Duration)
	})
	if err != nil {
		return err
	}
	b.peak = c.PerSecond()
	b.printCost(fmt.Sprintf("payments with %d clients, until both regions had them", b.Clients), c)
	if b.pgbench > 0 {
		b.targets.AtLeast("payments against pgbench", "%.3f", b.peak/b.pgbench, 0.15)
	} else {
		fmt.Println("payments against pgbench: not measured without the pgbench phase")
	}
	b.targets.AtMost("SQL statements per payment, including those inside functions", "%.1f", c.statementsEach(), 15)
	return nil
}

func (b *benchmark) profile(ctx context.Context, s *shop) error {
	if b.Profile == "" {
		return nil
	}
	if err := os.MkdirAll(b.Profile, 0o750); err != nil {
		return err
	}
	return bench.NewHTTP(nil).SaveProfile(ctx, "http://"+s.Regions[0].Admin[0], b.Duration, filepath.Join(b.Profile, "coordinator.pprof"))
}
