package main

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
)

// idle sends no request and no query while it measures.
func (b *benchmark) idle(ctx context.Context, s *shop) error {
	if err := s.awaitBooked(ctx); err != nil {
		return err
	}
	if err := bench.Sleep(ctx, b.WarmUp); err != nil {
		return err
	}
	began := time.Now()
	cpu, err := measureCPU(s.Deployment, func() error { return bench.Sleep(ctx, b.Duration) })
	if err != nil {
		return err
	}
	seconds := time.Since(began).Seconds()
	fmt.Printf("cores over %.0f s, starting %v later: %s\n", seconds, b.WarmUp, cpu.scaled("%.3f", 1/seconds))
	b.targets.AtMost("cores used by the idle deployment", "%.3f", cpu.deployment()/seconds, 0.08)
	return nil
}
