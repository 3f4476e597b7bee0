package main

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

const rejoinOutage = time.Minute

// rejoin kills east under --survive region, and times its return. The load continues through the failback.
func (s *historyCase) rejoin(ctx context.Context) error {
	_, err := s.underLoad(ctx, s.WarmUp, func() error {
		defer s.client.UseOnly(1)()
		if err := s.kill(nodesOf(s.east)...); err != nil {
			return err
		}
		if err := bench.Sleep(ctx, rejoinOutage); err != nil {
			return err
		}
		if _, err := s.deployment.AwaitSurvival(ctx, time.Second, func(now proc.Survival) bool { return now.IsOut("east") }); err != nil {
			return fmt.Errorf("wait for the failover: %w", err)
		}
		began := time.Now()
		if err := proc.StartAll(ctx, nodesOf(s.east)...); err != nil {
			return err
		}
		if _, err := s.deployment.AwaitSurvival(ctx, bench.OperationLimit, func(now proc.Survival) bool { return now.IsCurrent("east") }); err != nil {
			return fmt.Errorf("wait for the rejoin: %w", err)
		}
		s.untilProtected = time.Since(began)
		fmt.Printf("from east's start until it is current: %.1f s\n", s.untilProtected.Seconds())
		return s.deployment.AwaitProtection(ctx)
	})
	return err
}
