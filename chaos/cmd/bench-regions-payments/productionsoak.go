package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/coordinator/bench/stats"
)

type soakCmd struct {
	Duration time.Duration `help:"Length of the load." default:"30m"`
	Rate     float64       `help:"Payments per second, over both regions." default:"50"`
}

// Run samples the largest coordinator's resident memory 90 times. It is flat if the last third's median is within 10% of the second's.
func (c *soakCmd) Run(ctx context.Context, o *productionCmd) error {
	return o.withWallets(ctx, 20_000, func(e *environment) error {
		pids, err := e.processes()
		if err != nil {
			return err
		}
		l, samples := e.startLoad(ctx, 64, rate.Limit(c.Rate)), make([]float64, 90)
		w, err := l.During(func() (err error) {
			for i := 0; i < len(samples) && err == nil; i++ {
				if err = bench.Sleep(ctx, c.Duration/time.Duration(len(samples))); err == nil {
					samples[i], err = memoryMB(residentSize, pids[bench.Coordinators])
				}
			}
			return err
		})
		if err == nil {
			first, second, last, peak := stats.Median(samples[:30]), stats.Median(samples[30:60]), stats.Median(samples[60:]), slices.Max(samples)
			fmt.Printf("%s\nmedian memory of the largest coordinator, by thirds: %.0f, %.0f, %.0f MB\n", w, first, second, last)
			o.targets.Report("peak memory of a coordinator", fmt.Sprintf("%.0f MB", peak), "under 1000 MB", peak < 1000)
			o.targets.Report("last third against the second", fmt.Sprintf("%.2f", last/second), "at most 1.1", last/second <= 1.1)
		}
		return errors.Join(err, e.finish(ctx, l))
	})
}
