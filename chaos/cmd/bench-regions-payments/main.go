// Command bench-regions-payments measures the payment API in two regions (coordinator/bench/README.md).
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/alecthomas/kong"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

type options struct {
	Only     []string      `help:"Phases to run: ${enum}." enum:"${phases}" default:"${phases}"`
	Duration time.Duration `help:"Length of each measurement." default:"30s"`
	WarmUp   time.Duration `help:"Load before the first measurement on a deployment, and rest before the idle measurement." default:"5s"`
	Clients  int           `help:"Concurrent clients, over both regions." default:"128"`
	Buyers   int           `help:"Funded buyers, and accounts in the transfers phase." default:"1000"`
	Soak     time.Duration `help:"Time at the peak before the verification phase judges the scanner." default:"10m"`
	Idle     []int         `help:"Numbers of buyers in the balances phase." default:"10000,1000000"`
	Bin      string        `help:"Directory of lockstep, lockstep-participants, fill-payments and credits (participants/replicated/example)." default:"bin" type:"path"`
	Baseline string        `help:"Directory of the same programs at the baseline commit. The latency and transfers phases require it." type:"path" placeholder:"DIR"`
	Devctl   string        `help:"Path of devctl, which starts PostgreSQL under TMPDIR." default:"bin/devctl" type:"path"`
	Dir      string        `help:"Where the run's other files go. It must be on a disk." default:"/var/tmp" type:"path"`
	Details  bool          `help:"Print the processes, the costliest statements, and the growth of each table and index."`
	Profile  string        `help:"Write a CPU profile of east's coordinator in the throughput phase to this directory." type:"path" placeholder:"DIR"`
	Keep     bool          `help:"Keep the logs. They are always kept after a failure."`
	Check    bool          `help:"Exit with 1 if a target is missed."`
}

// Validate rejects options that would fail after minutes of measuring.
func (o *options) Validate() error {
	if o.Clients < 1 || o.Buyers < 2 || o.Duration < time.Second || o.WarmUp <= 0 {
		return errors.New("the minimums are 1 for --clients, 2 for --buyers and 1s for --duration; --warm-up must be positive")
	}
	if o.Soak < time.Minute || slices.ContainsFunc(o.Idle, func(buyers int) bool { return buyers < 2*o.Buyers }) && o.selected("balances") {
		return errors.New("the minimums are 1m for --soak, and twice --buyers for --idle")
	}
	if o.Baseline == "" && o.selected("latency", "transfers") {
		return errors.New("the latency and transfers phases require --baseline; give it, or select other phases with --only")
	}
	return nil
}

func (o *options) selected(phases ...string) bool {
	return slices.ContainsFunc(phases, func(phase string) bool { return slices.Contains(o.Only, phase) })
}

// benchmark is one run.
type benchmark struct {
	options
	targets  bench.Targets
	postgres *proc.Server
	// pgbench and peak are rates per second. They are 0 until measured.
	pgbench, peak float64
}

func (b *benchmark) run(ctx context.Context) (err error) {
	fmt.Printf("%s\n%s; %d cores, no added network delay\n", time.Now().Format(time.DateTime), proc.CompactTopology, runtime.NumCPU())
	if b.postgres, err = proc.OpenServer(ctx, b.Devctl, "postgres", false); b.postgres != nil {
		defer func() { err = errors.Join(err, b.postgres.Close()) }()
	}
	if err != nil {
		return err
	}
	if err := configurePostgres(ctx, b.postgres); err != nil {
		return err
	}
	// No deployment is running yet, so pgbench has the whole machine.
	err = b.phase("pgbench", func() (err error) { b.pgbench, err = bench.Pgbench(ctx, b.postgres, b.Duration); return err })
	if err != nil {
		return err
	}
	if b.selected("throughput", "hot", "idle", "overload") {
		if err := b.withShop(ctx, b.Bin, b.Clients, func(s *shop) error { return b.loadPhases(ctx, s) }); err != nil {
			return err
		}
	}
	if err := b.phase("features", func() error { return b.features(ctx) }); err != nil {
		return err
	}
	if err := b.phase("latency", func() error { return b.latency(ctx) }); err != nil {
		return err
	}
	for _, phase := range []struct {
		name string
		run  func(context.Context) error
	}{{"transfers", b.transfers}, {"verification", b.verification}, {"detection", b.detection}, {"balances", b.balances}} {
		if err := b.phase(phase.name, func() error { return phase.run(ctx) }); err != nil {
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

func main() {
	var b benchmark
	command := kong.Parse(&b.options, kong.Vars{"phases": "pgbench,throughput,hot,idle,overload,features,latency,transfers,verification,detection,balances"})
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := b.run(ctx)
	stop()
	if b.Check {
		err = errors.Join(err, b.targets.Err())
	}
	command.FatalIfErrorf(err)
}
