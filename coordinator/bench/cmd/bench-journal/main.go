// Command bench-journal compares start-up, takeover and begin latency between a small and a large PostgreSQL journal.
// The two regions take turns, and the result is the ratio of their medians. `make bench-growth` runs it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"
)

const maxRatio = 1.2

// The measurements, in the order in which they are printed.
const (
	startUp   = "start-up"
	takeover  = "takeover"
	coldBegin = "begin, while gids load"
	warmBegin = "begin, after gids have loaded"
)

func main() {
	small := flag.Int("small", 1_000_000, "rows in the small journal")
	large := flag.Int("large", 10_000_000, "rows in the large journal")
	rounds := flag.Int("rounds", 31, "turns for each journal; takeover times vary too much for fewer")
	program := flag.String("lockstep", "bin/lockstep", "the coordinator to measure")
	check := flag.Bool("check", false, "exit with 1 if a ratio is above the target")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, *program, [2]int{*small, *large}, max(*rounds, 1), *check); err != nil {
		fmt.Fprintln(os.Stderr, "bench-journal:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, program string, sizes [2]int, rounds int, check bool) (err error) {
	var regions [2]*region
	for i, rows := range sizes {
		fmt.Printf("filling a journal with %d rows\n", rows)
		regions[i] = &region{samples: map[string][]time.Duration{}}
		defer func() { err = errors.Join(err, regions[i].close()) }()
		if err := regions[i].open(ctx, program, rows); err != nil {
			return err
		}
	}
	for turn := range 2 * rounds {
		if err := regions[turn%2].restartAndTakeOver(ctx); err != nil {
			return err
		}
	}
	var loaded [2]*coordinator
	for i, r := range regions {
		started := time.Now()
		if loaded[i], err = r.startAndLoad(ctx); err != nil {
			return err
		}
		fmt.Printf("%d gids loaded in the background in %.0f s\n", sizes[i], time.Since(started).Seconds())
	}
	for turn := range 2 * rounds {
		if err := regions[turn%2].measureBegins(ctx, loaded[turn%2], warmBegin); err != nil {
			return err
		}
	}
	fmt.Printf("%-30s %12d %12d  ratio\n", "median, by journal rows", sizes[0], sizes[1])
	for _, name := range []string{startUp, takeover, coldBegin, warmBegin} {
		small, large := median(regions[0].samples[name]), median(regions[1].samples[name])
		ratio := float64(large) / float64(small)
		fmt.Printf("%-30s %12s %12s  %.2f\n", name, small, large, ratio)
		if check && ratio > maxRatio {
			err = errors.Join(err, fmt.Errorf("%s: the ratio %.2f is above %.1f", name, ratio, maxRatio))
		}
	}
	return err
}

func median(samples []time.Duration) time.Duration {
	slices.Sort(samples)
	return samples[len(samples)/2].Round(time.Microsecond)
}
