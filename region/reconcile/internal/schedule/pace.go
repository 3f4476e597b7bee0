package schedule

import (
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
)

// pacer paces only a watch with an Interval, whose caller cancels it when slots move. Others would go on with old owners.
func (w *Scheduler) pacer() compare.Pacer {
	if w.Interval == 0 {
		return compare.Pacer{}
	}
	return compare.Pacer{Share: w.Share, Began: time.Now()}
}

// windowPacer is the pacer of work that the next window waits for.
func (w *Scheduler) windowPacer() compare.Pacer {
	if w.KeepUp {
		return compare.Pacer{}
	}
	return w.pacer()
}

// owed returns the rest that a scan has not taken between its pages.
func (w *Scheduler) owed(rep *compare.Report, begun time.Time) time.Duration {
	return max(0, w.rest(begun.Add(rep.Waited()))-rep.Slept())
}

// restAfter returns the rest after a scan of recent data.
func (w *Scheduler) restAfter(rep *compare.Report, begun time.Time) time.Duration {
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
