package reconcile

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
)

// burst is how long a paced scan works before it rests.
const burst = 200 * time.Millisecond

// pacer spreads a long scan's rest between its pages, so that payments do not compete with all of it at once.
// The zero value never rests.
type pacer struct {
	share float64
	began time.Time
	// slept is the time spent resting.
	slept time.Duration
}

// pacer paces only a watch with an Interval, whose caller cancels it when slots move. Others would go on with old owners.
func (w *Scheduler) pacer() pacer {
	if w.Interval == 0 {
		return pacer{}
	}
	return pacer{share: w.Share, began: time.Now()}
}

// windowPacer is the pacer of work that the next window waits for.
func (w *Scheduler) windowPacer() pacer {
	if w.KeepUp {
		return pacer{}
	}
	return w.pacer()
}

// pace rests until the scan is within its share. Call it only between pages that are judged independently.
// If ctx ends, the next request reports that.
func (rep *ScanReport) pace(ctx context.Context) {
	p := &rep.pacer
	if p.share == 0 {
		return
	}
	ratio := (1 - p.share) / p.share
	busy := time.Since(p.began) - rep.waited
	owed := time.Duration(float64(busy)*ratio) - p.slept
	if owed > time.Duration(float64(burst)*ratio) && remote.Sleep(ctx, owed) == nil {
		p.slept += owed
		rep.waited += owed
	}
}

// owed returns the rest that a scan has not taken between its pages.
func (w *Scheduler) owed(rep *ScanReport, begun time.Time) time.Duration {
	return max(0, w.rest(begun.Add(rep.Waited()))-rep.Slept())
}

// restAfter returns the rest after a scan of recent data.
func (w *Scheduler) restAfter(rep *ScanReport, begun time.Time) time.Duration {
	if w.KeepUp {
		return 0
	}
	return w.owed(rep, begun)
}

// idle returns the rest while no window is due. There is none while an earlier time is due.
func (w *Scheduler) idle() time.Duration {
	if w.KeepUp && w.nextDue() >= 0 {
		return 0
	}
	return idle
}

// retryAfter is the pause before a time is compared again in which something did not answer.
func (w *Scheduler) retryAfter() time.Duration {
	if w.Interval == 0 {
		return patience
	}
	return min(w.Interval, patience)
}

// booksInterval is the least time between two steps over a participant's whole books.
func (w *Scheduler) booksInterval() time.Duration {
	const windowsPerStep = 6
	return max(wholeRest, w.Interval, min(windowsPerStep*w.Interval, time.Minute))
}
