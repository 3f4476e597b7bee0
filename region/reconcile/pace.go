package reconcile

import (
	"context"
	"time"
)

// burst is how long a paced scan works before it rests.
const burst = 200 * time.Millisecond

// pacer spreads a long scan's rest between its pages, so that payments do not compete with all of it at once.
// The zero value never rests.
type pacer struct {
	share float64
	began time.Time
	// slept is the time spent resting, and sleptCPU what the process used meanwhile.
	slept, sleptCPU time.Duration
}

// pacer paces only a watch with an Interval, whose caller cancels it when slots move. Others would go on with old owners.
func (w *Watch) pacer() pacer {
	if w.Interval == 0 {
		return pacer{}
	}
	return pacer{share: w.Share, began: time.Now()}
}

// pace rests until the scan is within its share. Call it only between pages that are judged independently.
// If ctx ends, the next request reports that.
func (rep *Report) pace(ctx context.Context) {
	p := &rep.pacer
	if p.share == 0 {
		return
	}
	ratio := (1 - p.share) / p.share
	busy := time.Since(p.began) - rep.waited
	owed := time.Duration(float64(busy)*ratio) - p.slept
	if owed <= time.Duration(float64(burst)*ratio) {
		return
	}
	used := cpuTime()
	if sleep(ctx, owed) == nil {
		p.slept += owed
		p.sleptCPU += cpuTime() - used
		rep.waited += owed
	}
}

// restAfter returns the rest that a scan has not taken between its pages.
func (w *Watch) restAfter(rep *Report, begun time.Time, used time.Duration) time.Duration {
	return max(0, w.rest(begun.Add(rep.waited), used+rep.pacer.sleptCPU)-rep.pacer.slept)
}
