package reconcile

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/schedule"
)

// Watch scans for drift continuously, with a share of one core. It resumes from a checkpoint in the arbiter.
type Watch struct {
	Rec     *Reconciler
	Arbiter *arbiter.Arbiter
	// Renew gives, before each look at a new window, the reconciler with the regions, participants and owners as they are then; nil:
	// Rec stays.
	Renew func(ctx context.Context) (*Reconciler, error)
	// Share of one core, above 0 and at most 1. A scan is charged the time that it takes, without the network's delay.
	Share float64
	// KeepUp exempts recent transactions and balances from Share, which then limits only the passes over old data. It requires Interval.
	KeepUp bool
	// Survivors is for a Rec that leaves out failed-over regions. Such a watch always begins at From, and needs its own Name.
	Survivors bool
	// Interrupted is the Name of the watch that a watch of the survivors stands in for, or that has stood in for this one.
	// The changes that it had noticed but not compared are taken over.
	Interrupted string
	// Awaited marks the watch whose checkpoint the journals wait for.
	Awaited bool
	// Memory, unless nil, lets the watch compare recent rows again.
	Memory *Memory
	// Window is how much time of transactions one look has; Settle is how long what has finished is left alone.
	Window, Settle time.Duration
	// From is where it begins (unix ms) when nobody has looked before.
	From int64
	// Name selects a separate checkpoint. Interval is the least time between windows. Both may be zero.
	// A watch with an Interval also compares the accounts that changed, and sweeps idle balances.
	Name     string
	Interval time.Duration
	// Looked is called after each look; nil for nobody.
	Looked func(rep *Report, from, to int64, rest time.Duration)

	state schedule.Scheduler
}

// Run scans until ctx ends, or for that many new windows if looks is positive. It repeats a window that was incomplete.
func (w *Watch) Run(ctx context.Context, looks int) error {
	w.configure()
	return w.state.Run(ctx, looks)
}

// Gaps returns Report.Skipped and Report.Unread of the latest run of every check. Call it only from Looked.
func (w *Watch) Gaps() (skipped, unread []string) { return w.state.Gaps() }

// configure applies the current fields, which Renew and Looked may change.
func (w *Watch) configure() {
	s := &w.state
	s.Scanner, s.Arbiter, s.Memory, s.Name, s.Interrupted = w.Rec.scanner(), w.Arbiter, w.Memory, w.Name, w.Interrupted
	s.Share, s.From, s.Window, s.Settle, s.Interval = w.Share, w.From, w.Window, w.Settle, w.Interval
	s.KeepUp, s.Survivors, s.Awaited = w.KeepUp, w.Survivors, w.Awaited
	s.Renew, s.Looked = nil, nil
	if w.Renew != nil {
		s.Renew = w.renew
	}
	if w.Looked != nil {
		s.Looked = w.looked
	}
}

func (w *Watch) renew(ctx context.Context) (*compare.Scanner, error) {
	rec, err := w.Renew(ctx)
	if err == nil {
		w.Rec = rec
		w.configure()
	}
	return w.state.Scanner, err
}

func (w *Watch) looked(rep *compare.Report, from, to int64, rest time.Duration) {
	if w.Rec != nil {
		w.Rec.Concurrent = w.state.Scanner.Concurrent
	}
	w.Looked((*Report)(rep), from, to, rest)
	w.configure()
}
