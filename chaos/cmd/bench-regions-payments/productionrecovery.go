package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/coordinator/bench/stats"
)

type recoveryCmd struct {
	Accounts []int         `help:"Numbers of funded accounts. The target compares the last with the first." default:"100000,1000000"`
	Rate     float64       `help:"Payments per second during the handover." default:"30"`
	Slots    int           `help:"Slots to hand over and back." default:"32"`
	Batch    int           `help:"Slots per batch." default:"4"`
	DeadFor  time.Duration `help:"The --dead-for of region watch." default:"5s"`
}

// Run measures each size on a deployment of its own.
func (c *recoveryCmd) Run(ctx context.Context, o *productionCmd) error {
	var failovers []float64
	for _, accounts := range c.Accounts {
		err := o.withWallets(ctx, accounts, func(e *environment) error {
			fmt.Printf("%d funded accounts, %.0f payments/s\n", accounts, c.Rate)
			l := e.startLoad(ctx, 32, rate.Limit(c.Rate))
			if err := errors.Join(c.handover(ctx, o, e, l), e.finish(ctx, l)); err != nil {
				return err
			}
			pids, err := e.processes()
			peak, memoryErr := memoryMB(peakSize, pids[bench.Coordinators])
			if err := errors.Join(err, memoryErr); err != nil {
				return err
			}
			o.targets.Report("peak memory of a coordinator", fmt.Sprintf("%.0f MB", peak), "under 1000 MB", peak < 1000)
			took, err := c.failover(ctx, e)
			failovers = append(failovers, took.Seconds())
			return err
		})
		if err != nil {
			return err
		}
	}
	if n := len(failovers); n > 1 {
		ratio := failovers[n-1] / failovers[0]
		o.targets.Report("failover after detection, largest size against smallest", fmt.Sprintf("%.2f", ratio), "at most 2", ratio <= 2)
	}
	return nil
}

var batchLine = regexp.MustCompile(`(?m)^batch \d+: \d+ slots; switched after \d+ ms, first success after (\d+) ms$`)

func (c *recoveryCmd) handover(ctx context.Context, o *productionCmd, e *environment, l *bench.Load) error {
	if err := bench.Sleep(ctx, 10*time.Second); err != nil {
		return err
	}
	var slots []string
	for n := range c.Slots {
		slots = append(slots, strconv.Itoa(2*n))
	}
	var pauses []int
	w, err := l.During(func() error {
		for _, move := range [][3]string{{"handover", "east", "west"}, {"failback", "west", "east"}} {
			out, err := e.lockstep(ctx, "region", move[0], "--from", move[1], "--to", move[2], "--slots", strings.Join(slots, ","), "--batch", strconv.Itoa(c.Batch),
				"--max-lag", "1m", "--deadline", "2m", "--accounts-wait", "10m")
			for _, match := range batchLine.FindAllStringSubmatch(out, -1) {
				ms, parseErr := strconv.Atoi(match[1])
				pauses, err = append(pauses, ms), errors.Join(err, parseErr)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil || len(pauses) == 0 {
		return errors.Join(errors.New("the handover did not finish"), err)
	}
	// The command's own figure ends with a transaction that touches no account. A payment also waits until its account has moved.
	slowest := slices.Max(append(w.Latencies, 0))
	fmt.Printf("handover and failback: %s; %d batches, whose slots paused for p50 %d ms, p99 %d ms\n", w, len(pauses), stats.Percentile(pauses, 50), stats.Percentile(pauses, 99))
	o.targets.Report(fmt.Sprintf("slowest payment during batches of %d slots", c.Batch), fmt.Sprintf("%.1f s", slowest.Seconds()), "at most 2 s", slowest <= 2*time.Second)
	return nil
}

// failover kills east under region watch, and returns the time from the detection until a sample of its accounts has paid.
func (c *recoveryCmd) failover(ctx context.Context, e *environment) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Minute)
	defer cancel()
	east, west := e.regions[0], e.regions[1]
	var watcher errgroup.Group
	var said strings.Builder
	fenced := west.File + ".fenced"
	watcher.Go(func() error {
		return e.Follow(ctx, func(line string) { said.WriteString(line + "\n") }, "region", "watch", "--context", west.File, "--from", "east", "--to", "west", "--auto",
			"--dead-for", c.DeadFor.String(), "--at-risk", "allow", "--fence-cmd", "touch "+shellWord(fenced))
	})
	err := bench.Sleep(ctx, 5*time.Second)
	died := time.Now()
	for _, n := range slices.Concat(east.Coordinators, east.Etcd, []*proc.Node{east.Broker, east.Wallet}) {
		n.Kill()
	}
	var first, all time.Duration
	if err = errors.Join(err, east.Database.Kill()); err == nil {
		first, all, err = e.payFromEast(ctx, died)
	}
	cancel()
	marker, statErr := os.Stat(fenced)
	if err = errors.Join(err, watcher.Wait(), statErr); err != nil {
		return 0, fmt.Errorf("%w; region watch said:\n%s", err, &said)
	}
	detected := marker.ModTime().Sub(died)
	fmt.Printf("east's death, with --dead-for %v and --at-risk allow: detected after %.1f s, first payment after %.1f s, all of %d sampled accounts after %.1f s\n\n",
		c.DeadFor, detected.Seconds(), first.Seconds(), sampledAccounts, all.Seconds())
	return all - detected, nil
}

func shellWord(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

const sampledAccounts = 32

// payFromEast pays through west from random accounts of east, and returns when the first and the last payment committed.
func (e *environment) payFromEast(ctx context.Context, since time.Time) (first, last time.Duration, _ error) {
	var payers errgroup.Group
	took := make([]time.Duration, sampledAccounts)
	for i := range took {
		payers.Go(func() error {
			for from := e.accounts[0][rand.IntN(len(e.accounts[0]))]; ; {
				committed, err := bench.Execute(ctx, e.clients[1][i%2], transfer(from, e.accounts[1][i]))
				if took[i] = time.Since(since); committed || err != nil {
					return err
				}
			}
		})
	}
	err := payers.Wait()
	return slices.Min(took), slices.Max(took), err
}
