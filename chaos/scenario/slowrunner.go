package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/fault"
	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/region/delay"
)

const (
	// slowRunnerLimit bounds a wait that is extended while there is progress.
	slowRunnerLimit = 3 * time.Minute
	attemptsMax     = 3
)

// patient reports whether a topology's scenario takes longer instead of ending inconclusive.
func (o *Options) patient() bool {
	return o.Participant != nil && o.Shared && !o.Brief && !o.Disabled && o.Schedule == nil
}

// Run runs a scenario to its verdict, and leaves its evidence in o.Dir.
// With o.Participant and o.Shared, it repeats an inconclusive scenario with longer waits. It never repeats a violation or an error.
func Run(ctx context.Context, s Scenario, o Options) Result {
	return repeatInconclusive(ctx, o, func(o Options) Result { return runOnce(ctx, s, o) })
}

func repeatInconclusive(ctx context.Context, o Options, run func(Options) Result) Result {
	var earlier []string
	for attempt := 1; ; attempt++ {
		res := run(o)
		if !o.patient() || res.Verdict != check.Inconclusive || res.Harness != "" || attempt == attemptsMax || ctx.Err() != nil {
			res.Reasons = append(res.Reasons, earlier...)
			return res
		}
		earlier = append(earlier, fmt.Sprintf("attempt %d was repeated; %s", attempt, strings.Join(res.Reasons, "; ")))
		o.Say("%s: repeating with longer waits; %s", res.ID, strings.Join(res.Reasons, "; "))
		o.Slow = 2 * max(1, o.Slow)
		o.stretch = attempt
	}
}

// exercise keeps the load running until the checkers have enough to examine, as long as transactions still commit.
func (r *running) exercise(ctx context.Context) error {
	began, progressed, commits := time.Now(), time.Now(), 0
	for delay.Wait(ctx, 200*time.Millisecond) {
		if n := r.commits(); n > commits {
			commits = n
			progressed = time.Now()
		}
		if r.enough() && commits >= abortsWanted || time.Since(progressed) > r.scaled(backLimit) || time.Since(began) > slowRunnerLimit {
			return nil
		}
		if r.d.Regions[0].Tap.Count(check.ReportsIncompleteCancel) > 0 { // The scenario has failed.
			return nil
		}
	}
	return ctx.Err()
}

func (r *running) commits() (n int) {
	for _, op := range r.log.Ops() {
		if (op.Kind == history.Execute || op.Kind == history.Commit) && op.Request == nil && op.Value == history.Committed {
			n++
		}
	}
	return n
}

// unlessAborted returns err, except for an aborted handover, which makes the result inconclusive instead.
func (r *Result) unlessAborted(err error) error {
	if broken := (*fault.Broken)(nil); !errors.Is(err, fault.ErrAborted) || errors.As(err, &broken) {
		return err
	}
	r.inconclusive("%v", err)
	return nil
}
