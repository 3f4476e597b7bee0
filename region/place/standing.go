package place

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
)

// arbiterSilence is how long the arbiter may be unheard, which is asked every second, until it is said to be away.
const arbiterSilence = 5 * time.Second

// Arbiter is engine.Regions's. An arbiter that fills up takes no new transactions of global durability, so that there is room for the
// decisions of those that were begun, for handovers and for failovers.
func (p *Place) Arbiter() error {
	if p.IsArbiterSilent() {
		return fmt.Errorf("the arbiter was not heard for more than %v", arbiterSilence)
	}
	if u := p.Usage(); u.Full() {
		return fmt.Errorf("the arbiter is %d%% full (docs/runbooks/arbiter-full.md)", u.Percent())
	}
	return nil
}

// IsArbiterSilent reports whether the arbiter has not answered for so long that this region may have been failed over.
func (p *Place) IsArbiterSilent() bool {
	at := p.heard.Load()
	return at == 0 || time.Now().UnixMilli()-at > arbiterSilence.Milliseconds()
}

// Usage is what the arbiter last said; nothing before it did.
func (p *Place) Usage() engine.Usage {
	if u := p.usage.Load(); u != nil {
		return *u
	}
	return engine.Usage{}
}

// usageEvery is how often the arbiter is asked how full it is.
const usageEvery = 10 * time.Second

func (p *Place) followUsage(ctx context.Context) {
	tick := time.NewTicker(usageEvery)
	defer tick.Stop()
	for {
		p.lookAtUsage(ctx)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// lookAtUsage asks the arbiter. Where nobody answers the last word stands: that the arbiter is away is said elsewhere.
func (p *Place) lookAtUsage(ctx context.Context) {
	used, quota, err := p.cfg.Arbiter.Usage(ctx)
	if err != nil {
		return
	}
	u := engine.Usage{UsedBytes: used, QuotaBytes: quota}
	if u.Full() && !p.Usage().Full() {
		p.cfg.Log.Error("the arbiter fills up: begins of global durability are refused; next: docs/runbooks/arbiter-full.md", "percent", u.Percent())
	}
	p.usage.Store(&u)
	if u.Full() {
		sctx, cancel := context.WithTimeout(ctx, usageEvery)
		defer cancel()
		_ = p.cfg.Arbiter.Stir(sctx) // for the next look; it is tried again then
	}
}
