package schedules

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
)

// This file has the clients' load balancer under --survive region.

// startHealthChecks polls each region's /region/ready once a second.
func (p *player) startHealthChecks(ctx context.Context) (stop func()) {
	p.unreadyChecks = make([]atomic.Int64, len(p.shops))
	var checks []func(context.Context)
	for region := range p.shops {
		checks = append(checks, func(ctx context.Context) {
			for bench.Sleep(ctx, time.Second) == nil {
				limited, cancel := context.WithTimeout(ctx, 2*time.Second)
				status, _, err := p.roundTrip(limited, p.adminURL(region, "/region/ready"), nil, nil)
				cancel()
				isUnready := err != nil || status != http.StatusOK
				p.unready.Store(region, isUnready)
				if isUnready {
					p.unreadyChecks[region].Add(1)
				}
			}
		})
	}
	return startAll(ctx, checks)
}

// backends returns the regions that are ready, or all regions if none is.
func (p *player) backends() []int {
	var all, ready []int
	for region := range p.shops {
		all = append(all, region)
		if isUnready, isKnown := p.unready.Load(region); !isKnown || !isUnready.(bool) {
			ready = append(ready, region)
		}
	}
	if len(ready) == 0 {
		return all
	}
	return ready
}
