// Package availability records what a scenario's clients experienced, on one clock with its faults and the deployment's reactions.
package availability

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
)

// Trace is the record of one scenario. Its times are nanoseconds since the scenario's start.
type Trace struct {
	// Ops are the attempts that count for availability.
	Ops []history.Op
	// Windows are the faults. Healed is 0 if the scenario ended first.
	Windows []check.Window
	Marks   []history.Mark
	// Unmarked says why Marks lacks the moves and the findings. It is empty if they were read.
	Unmarked string
}

// Recorder collects a Trace. It is safe for concurrent use after Reset.
type Recorder struct {
	mu    sync.Mutex
	began time.Time
	trace Trace
}

// Reset starts a new scenario.
func (r *Recorder) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.began, r.trace = time.Now(), Trace{}
}

// Add records an attempt of a request between two accounts.
func (r *Recorder) Add(key, from, to string, a check.Answer) {
	r.mu.Lock()
	defer r.mu.Unlock()
	op := history.Op{Gid: key, Region: a.Region, From: from, To: to, FromHome: a.FromHome, ToHome: a.ToHome,
		Start: int64(a.Sent.Sub(r.began)), Outcome: history.Unknown, Value: a.Value, Error: a.Error}
	op.End = op.Start + int64(a.Took)
	if a.Rejected {
		op.Outcome = history.Fail
	} else if a.Error == "" {
		op.Outcome = history.OK
	}
	r.trace.Ops = append(r.trace.Ops, op)
}

// Inject records that a fault starts now. A second call before Heal moves the start, which leaves out the fault's preparation.
func (r *Recorder) Inject(fault string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.trace.Windows = append(slices.DeleteFunc(r.trace.Windows, isOpen(fault)), check.Window{Fault: fault, Injected: int64(time.Since(r.began))})
}

// Heal records that a fault ends now, unless it has ended.
func (r *Recorder) Heal(fault string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if i := slices.IndexFunc(r.trace.Windows, isOpen(fault)); i >= 0 {
		r.trace.Windows[i].Healed = int64(time.Since(r.began))
	}
}

func isOpen(fault string) func(check.Window) bool {
	return func(w check.Window) bool { return w.Fault == fault && w.Healed == 0 }
}

// During records a fault that lasts while play runs. After an error the fault counts as never healed.
func (r *Recorder) During(fault string, play func() error) error {
	r.Inject(fault)
	err := play()
	if err == nil {
		r.Heal(fault)
	}
	return err
}

// Step marks something that the suite does now.
func (r *Recorder) Step(text string) {
	now := time.Now()
	r.mark(history.MarkFault, text, now, now)
}

// mark ignores an event that ended before this scenario.
func (r *Recorder) mark(kind history.MarkKind, text string, start, end time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !end.Before(r.began) {
		r.trace.Marks = append(r.trace.Marks, history.Mark{Kind: kind, Text: text, Start: max(0, int64(start.Sub(r.began))), End: int64(end.Sub(r.began))})
	}
}

// Trace returns the record of a scenario that has ended.
func (r *Recorder) Trace() Trace {
	r.mu.Lock()
	defer r.mu.Unlock()
	slices.SortStableFunc(r.trace.Marks, func(a, b history.Mark) int { return cmp.Compare(a.Start, b.Start) })
	return r.trace
}
