package main

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
)

// compare measures the baseline's programs and then the current ones.
func (b *benchmark) compare(measure func(bin string) (bench.Window, error)) (baseline, current bench.Window, err error) {
	if baseline, err = measure(b.Baseline); err != nil {
		return baseline, current, fmt.Errorf("baseline: %w", err)
	}
	if current, err = measure(b.Bin); err == nil {
		fmt.Printf("baseline: %s\ncurrent:  %s\n", baseline, current)
	}
	return baseline, current, err
}

func (b *benchmark) latency(ctx context.Context) error {
	baseline, current, err := b.compare(func(bin string) (w bench.Window, err error) {
		err = b.withShop(ctx, bin, 1, func(s *shop) (err error) {
			w, err = s.client.Workload(checkout.Merchants).Run(ctx, 1, b.Duration)
			return err
		})
		return w, err
	})
	if err == nil {
		b.targets.AtMost("median latency with one client, against the baseline's", "%.1f ms", current.Milliseconds(50), baseline.Milliseconds(50))
	}
	return err
}
