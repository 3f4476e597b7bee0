package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
)

func (b *benchmark) throughput(ctx context.Context, s *shop) error {
	sizesBefore, sizesErr := readSizes(ctx, s.Deployment)
	wal, walErr := bench.WatchWAL(ctx, b.postgres)
	if err := errors.Join(sizesErr, walErr, resetStatements(ctx, b.postgres)); err != nil {
		return err
	}
	var profile errgroup.Group
	profile.Go(func() error { return b.profile(ctx, s) })
	var w bench.Window
	cpu, err := measureCPU(s.Deployment, func() (err error) {
		w, err = s.client.Workload(checkout.Merchants).Run(ctx, b.Clients, b.Duration)
		return err
	})
	if err = errors.Join(err, profile.Wait()); err != nil {
		return err
	}
	executed, statementsErr := readStatements(ctx, b.postgres)
	commits, walBytes, walErr := wal.Finish(ctx)
	sizesAfter, sizesErr := readSizes(ctx, s.Deployment)
	if err := errors.Join(statementsErr, walErr, sizesErr); err != nil {
		return err
	}

	b.peak = w.PerSecond()
	n, growth := w.Count(), sizesAfter.since(sizesBefore)
	calls, topLevel := executed.calls()
	fmt.Printf("payments with %d clients, until both regions had them: %s\n", b.Clients, w)
	fmt.Printf("CPU ms per payment: %.2f (%s); the clients used another %.2f\n", 1000*cpu.deployment()/n, cpu.scaled("%.2f", 1000/n), 1000*cpu[bench.Clients]/n)
	fmt.Printf("PostgreSQL per payment: %.2f top-level statements, %.2f writing commits, %.1f kB of WAL\n", topLevel/n, commits/n, walBytes/n/1000)
	if b.pgbench > 0 {
		b.targets.AtLeast("payments against pgbench", "%.3f", b.peak/b.pgbench, 0.15)
	} else {
		fmt.Println("payments against pgbench: not measured without the pgbench phase")
	}
	b.targets.AtMost("SQL statements per payment, including those inside functions", "%.1f", calls/n, 15)
	b.targets.AtMost("database growth per payment, both regions", "%.1f kB", growth.total()/n/1000, 7)
	if b.Details {
		executed.printCostliest(n)
		growth.print(n)
	}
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
