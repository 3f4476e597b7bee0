// Command bench-durable compares Lockstep with peers at equal durability. Run it with make bench-durable.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/bench/load"
	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
	"github.com/lockstep-tx/lockstep/coordinator/bench/rig"
	"github.com/lockstep-tx/lockstep/coordinator/bench/stats"
)

// bench is one run.
type bench struct {
	*rig.Rig
	plan                   load.Plan
	rounds                 int
	restate, restateWorker string
	missed                 int
}

// side is one of two systems that take turns.
type side struct {
	name    string
	measure func(context.Context) (load.Result, error)
}

func main() {
	var b bench
	dir := flag.String("dir", "/var/tmp", "where the run's files go; must be on a disk")
	check := flag.Bool("check", false, "exit with 1 when a target is missed")
	flag.IntVar(&b.plan.Clients, "clients", 64, "concurrent clients")
	flag.IntVar(&b.rounds, "rounds", 3, "turns of each system")
	flag.DurationVar(&b.plan.Duration, "round", 6*time.Second, "measured window of a turn")
	flag.DurationVar(&b.plan.WarmUp, "warm-up", 2*time.Second, "load before each window")
	flag.StringVar(&b.restate, "restate", "", "path of restate-server")
	flag.StringVar(&b.restateWorker, "restate-service", "", "path of restatepeer")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	var err error
	for _, comparison := range []func(context.Context) error{b.againstRestate, b.againstReplicatedDTM} {
		if err == nil { // Each has its own processes, so that idle ones take no CPU from the other.
			if b.Rig, err = rig.New(ctx, *dir, ""); err == nil {
				err = comparison(ctx)
			}
			err = errors.Join(err, b.Close(ctx))
		}
	}
	stop()
	if *check && b.missed > 0 {
		err = errors.Join(err, fmt.Errorf("targets missed: %d", b.missed))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench-durable:", err)
		os.Exit(1)
	}
}

func (b *bench) through(name string, c *rig.Contender, api string) side {
	return side{name, func(ctx context.Context) (load.Result, error) {
		sample, err := b.Measure(ctx, c, api, b.plan)
		return sample.Result, err
	}}
}

// compare prints the ratio of the two sides' median rates.
func (b *bench) compare(ctx context.Context, target float64, sides ...side) error {
	var rates [2][]float64
	for round := range b.rounds {
		for i, s := range sides {
			r, err := s.measure(ctx)
			if err != nil || r.TotalFailed > 0 || r.OK == 0 {
				return errors.Join(fmt.Errorf("%s: %d of %d transactions failed %q", s.name, r.TotalFailed, r.TotalFailed+r.TotalOK, r.Errors), err)
			}
			fmt.Printf("round %d  %-58s %6.0f/s, p50 %6.1f ms, p99 %6.1f ms\n", round+1, s.name, r.PerSecond, r.P50MS, r.P99MS)
			rates[i] = append(rates[i], r.PerSecond)
		}
	}
	own, peer, verdict := stats.Median(rates[0]), stats.Median(rates[1]), ""
	if own/peer < target {
		b.missed, verdict = b.missed+1, "  MISSED"
	}
	fmt.Printf("medians with %d clients: %.0f/s against %.0f/s, ratio %.2f, target %g%s\n\n", b.plan.Clients, own, peer, own/peer, target, verdict)
	return nil
}

// running calls f while a process runs.
func running(spec proc.Spec, f func(*proc.Process) error) error {
	p, err := proc.Start(spec)
	if err != nil {
		return err
	}
	defer p.Kill()
	return f(p)
}
