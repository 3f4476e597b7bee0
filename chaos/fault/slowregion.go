package fault

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/tap"
)

// SlowRegion delays the responses of the first region's participants to branch calls. Every process keeps running.
type SlowRegion struct{ off bool }

const (
	// slowRegionMax makes four of five responses late, which they are after one second.
	slowRegionMax     = grayMax
	slowRepliesNeeded = 10
)

// Name implements Fault.
func (SlowRegion) Name() string { return "slow-region" }

// Available implements Fault.
func (SlowRegion) Available(Env) error { return nil }

func (SlowRegion) disabled() Fault { return SlowRegion{off: true} }

// Inject starts the delays.
func (s SlowRegion) Inject(_ context.Context, e Env) (Active, error) {
	a := &slowRegion{gray{e: e, tap: e.Deployment.Regions[0].Tap}}
	if !s.off {
		a.tap.Set(tap.Rules{SlowShare: 1, SlowMax: slowRegionMax})
	}
	return a, nil
}

// slowRegion heals as gray does.
type slowRegion struct{ gray }

// Effective waits for delayed responses.
func (a *slowRegion) Effective(ctx context.Context) (Evidence, error) {
	return until(ctx, a.e.wait(20*time.Second), func() (Evidence, bool, error) {
		late, left, _ := a.seen()
		what := fmt.Sprintf("%d responses of %s's participants were delayed by up to %v", late, a.tap.Region, slowRegionMax)
		return Evidence{what, map[string]int64{"late": int64(late), "left": int64(left)}}, late >= slowRepliesNeeded, nil
	})
}
