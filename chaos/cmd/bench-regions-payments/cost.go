package main

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// cost is what the payments of one window have consumed in both regions, with all background work.
type cost struct {
	bench.Window
	cpu               cpuSeconds
	executed          statements
	commits, walBytes float64
	arbiterWrites     float64
	growth            sizes
}

func (c cost) statementsEach() float64 {
	calls, _ := c.executed.calls()
	return calls / c.Count()
}

func (c cost) commitsEach() float64 { return c.commits / c.Count() }

func (c cost) arbiterWritesEach() float64 { return c.arbiterWrites / c.Count() }

func (c cost) cpuMilliseconds() float64 { return 1000 * c.cpu.deployment() / c.Count() }

func (c cost) growthKB() float64 { return c.growth.total() / c.Count() / 1000 }

// measureCost is costOf with the WAL, and takes a profile if that was asked for.
func (b *benchmark) measureCost(ctx context.Context, s *shop, pay func() (bench.Window, error)) (cost, error) {
	wal, err := bench.WatchWAL(ctx, b.postgres)
	if err != nil {
		return cost{}, err
	}
	var profile errgroup.Group
	profile.Go(func() error { return b.profile(ctx, s) })
	c, err := costOf(ctx, s.Deployment, pay)
	var walErr error
	c.commits, c.walBytes, walErr = wal.Finish(ctx)
	return c, errors.Join(err, walErr, profile.Wait())
}

func costOf(ctx context.Context, d *proc.Deployment, pay func() (bench.Window, error)) (c cost, _ error) {
	postgres := d.Regions[0].Database
	sizesBefore, err := readSizes(ctx, d)
	writesBefore, writesErr := d.ArbiterWrites(ctx)
	if err := errors.Join(err, writesErr, resetStatements(ctx, postgres)); err != nil {
		return c, err
	}
	cpu, err := measureCPU(d, func() (err error) {
		c.Window, err = pay()
		return err
	})
	if err != nil {
		return c, err
	}
	if c.cpu = cpu; c.Count() == 0 {
		return c, errors.New("no order was paid")
	}
	c.executed, err = readStatements(ctx, postgres)
	writesAfter, writesErr := d.ArbiterWrites(ctx)
	c.arbiterWrites = float64(writesAfter - writesBefore)
	sizesAfter, sizesErr := readSizes(ctx, d)
	c.growth = sizesAfter.since(sizesBefore)
	return c, errors.Join(err, writesErr, sizesErr)
}

func (o *common) printCost(title string, c cost) {
	n := c.Count()
	calls, topLevel := c.executed.calls()
	fmt.Printf("%s: %s\n", title, c.Window)
	fmt.Printf("  CPU ms per payment: %.2f (%s); the clients used another %.2f\n", c.cpuMilliseconds(), c.cpu.scaled("%.2f", 1000/n), 1000*c.cpu[bench.Clients]/n)
	fmt.Printf("  PostgreSQL per payment: %.1f statements (%.1f top-level), %.0f pages read (%.1f not from shared buffers), %.1f kB of growth",
		calls/n, topLevel/n, c.executed.pages()/n, c.executed.misses()/n, c.growthKB())
	if c.commits > 0 {
		fmt.Printf(", %.2f writing commits, %.1f kB of WAL", c.commits/n, c.walBytes/n/1000)
	}
	fmt.Printf("\n  arbiter writes per payment: %.2f\n", c.arbiterWritesEach())
	if o.Details {
		c.executed.printCostliest(n)
		c.growth.print(n)
	}
}
