package engine

import (
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/batching"
)

// writePacing spaces the writes to the store while many transactions wait for slower participants.
// It only delays a write, so it has no part in any safety argument.
type writePacing struct {
	pacer batching.Pacer
	// last is when the latest write began. It is zero if that write was large enough to suggest a backlog.
	last time.Time
}

func (p *writePacing) observe(result *CallResult) {
	if result.Outcome == txn.Done {
		p.pacer.Observe(result.Took)
	}
}

func (p *writePacing) began(c *Core, w *Writing) {
	p.last = time.Now()
	if len(w.items)+len(w.slots) >= c.lim.BatchOps*3/4 {
		p.last = time.Time{}
	}
}

// wait returns how long the next write must wait, or 0.
func (p *writePacing) wait(c *Core) time.Duration {
	interval := p.pacer.Interval(c.Live())
	if interval == 0 || c.Unsaved() >= c.lim.BatchOps/2 {
		return 0
	}
	return max(0, interval-time.Since(p.last))
}
