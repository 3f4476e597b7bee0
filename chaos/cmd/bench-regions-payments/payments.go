package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// benchmark measures the payment API on the compact topology.
type benchmark struct {
	*common  `kong:"-"`
	Only     []string      `help:"Phases to run: ${enum}." enum:"${phases}" default:"${phases}"`
	Duration time.Duration `help:"Length of each measurement. The ordinary, peak and journals phases measure twice as long." default:"30s"`
	WarmUp   time.Duration `help:"Load before the first measurement on a deployment, and rest before the idle measurement." default:"5s"`
	LeadIn   time.Duration `help:"Replaces --warm-up in the ordinary, peak and journals phases. The checks of a payment follow a minute after it." default:"70s"`
	Clients  int           `help:"Concurrent clients, over both regions." default:"128"`
	Buyers   int           `help:"Funded buyers, and accounts in the transfers phase." default:"1000"`
	Soak     time.Duration `help:"Time at the peak before the verification phase judges the scanner." default:"10m"`
	Idle     []int         `help:"Numbers of buyers and of orders in the balances and lists phases." default:"10000,1000000"`
	Rows     int           `help:"Rows that the rows phase adopts and recovers." default:"100000"`
	Baseline string        `help:"Directory of the programs at commit 56daffe. The latency and transfers phases require it." type:"path" placeholder:"DIR"`
	Previous string        `help:"Directory of the programs at commit d8093132. The ordinary, peak and distance phases compare with them." type:"path" placeholder:"DIR"`
	Rounds   int           `help:"How often those phases alternate between the two." default:"2"`
	Rate     float64       `help:"Payments per second in the ordinary, distance and backup phases." default:"30"`
	RTT      time.Duration `help:"Round-trip time between the regions in the distance phase." default:"80ms" name:"rtt"`
	Profile  string        `help:"Write a CPU profile of east's coordinator in the throughput phase to this directory." type:"path" placeholder:"DIR"`

	postgres *proc.Server
	// pgbench and peak are rates per second. They are 0 until measured.
	pgbench, peak float64
}

type phase struct {
	name string
	run  func(*benchmark, context.Context) error
}

// ownPhases start their own deployments. They follow those that share one.
var ownPhases = []phase{
	{"ordinary", (*benchmark).ordinary},
	{"peak", (*benchmark).peakAgainstPrevious},
	{"distance", (*benchmark).distance},
	{"journals", (*benchmark).journals},
	{"stores", (*benchmark).stores},
	{"backup", (*benchmark).backup},
	{"features", (*benchmark).features},
	{"latency", (*benchmark).latency},
	{"transfers", (*benchmark).transfers},
	{"sidecar", (*benchmark).sidecar},
	{"tables", (*benchmark).tables},
	{"rows", (*benchmark).rows},
	{"verification", (*benchmark).verification},
	{"detection", (*benchmark).detection},
	{"balances", (*benchmark).balances},
	{"lists", (*benchmark).lists},
}

func phaseNames() string {
	names := "pgbench,throughput,hot,idle,overload"
	for _, p := range ownPhases {
		names += "," + p.name
	}
	return names
}

// Validate rejects options that would fail after minutes of measuring.
func (b *benchmark) Validate() error {
	if b.Clients < 1 || b.Buyers < 2 || b.Duration < time.Second || b.WarmUp <= 0 || b.LeadIn <= 0 || b.Rounds < 1 || b.Rate < 1 || b.RTT <= 0 {
		return errors.New("the minimums are 1 for --clients, --rounds and --rate, 2 for --buyers and 1s for --duration; --warm-up, --lead-in and --rtt must be positive")
	}
	if b.Soak < time.Minute || slices.ContainsFunc(b.Idle, func(buyers int) bool { return buyers < 2*b.Buyers }) && b.selected("balances") {
		return errors.New("the minimums are 1m for --soak, and twice --buyers for --idle")
	}
	if b.Rows < rowsPerCustomer {
		return fmt.Errorf("the minimum for --rows is %d", rowsPerCustomer)
	}
	if b.Baseline == "" && b.selected("latency", "transfers") {
		return errors.New("the latency and transfers phases require --baseline; give it, or select other phases with --only")
	}
	return nil
}

func (b *benchmark) selected(phases ...string) bool {
	return slices.ContainsFunc(phases, func(phase string) bool { return slices.Contains(b.Only, phase) })
}

// Run measures the selected phases.
func (b *benchmark) Run(ctx context.Context) error {
	fmt.Println(proc.CompactTopology)
	return b.withPostgres(ctx, statementSettings, func(server *proc.Server) error {
		b.postgres = server
		return b.run(ctx)
	})
}

func (b *benchmark) run(ctx context.Context) error {
	// No deployment is running yet, so pgbench has the whole machine.
	err := b.phase("pgbench", func() (err error) { b.pgbench, err = bench.Pgbench(ctx, b.postgres, b.Duration); return err })
	if err != nil {
		return err
	}
	if b.selected("throughput", "hot", "idle", "overload") {
		if err := b.withShop(ctx, b.Bin, b.Clients, func(s *shop) error { return b.loadPhases(ctx, s) }); err != nil {
			return err
		}
	}
	for _, p := range ownPhases {
		if err := b.phase(p.name, func() error { return p.run(b, ctx) }); err != nil {
			return err
		}
	}
	return nil
}

// loadPhases runs the phases that share a deployment.
func (b *benchmark) loadPhases(ctx context.Context, s *shop) error {
	for _, phase := range []struct {
		name string
		run  func(context.Context, *shop) error
	}{{"throughput", b.throughput}, {"hot", b.hot}, {"idle", b.idle}, {"overload", b.overload}} {
		if err := b.phase(phase.name, func() error { return phase.run(ctx, s) }); err != nil {
			return err
		}
	}
	return s.awaitBooked(ctx)
}

// phase runs f if the phase is selected.
func (b *benchmark) phase(name string, f func() error) error {
	if !b.selected(name) {
		return nil
	}
	fmt.Printf("\n== %s\n", name)
	if err := f(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}
