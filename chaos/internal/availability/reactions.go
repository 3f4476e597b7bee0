package availability

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/region/failover"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// This file turns the arbiter's records into marks.

// MarkMoves marks the scenario's failovers, handovers and failbacks.
func (r *Recorder) MarkMoves(runs []failover.Run) {
	for _, run := range runs {
		text, end := fmt.Sprintf("%s %s to %s: %d slots, %s", run.Plan.Kind, run.Plan.From, run.Plan.To, len(run.Plan.Slots), run.Status), time.Now()
		if run.Status.Ended() {
			end = time.UnixMilli(max(run.BegunMillis, run.EndedMillis))
		}
		r.mark(history.MarkMove, text, time.UnixMilli(run.BegunMillis), end)
	}
}

// MarkFindings marks each of the scenario's drift scans that found something.
func (r *Recorder) MarkFindings(findings []reconcile.Finding) {
	byScan := map[int64][]string{}
	for _, f := range findings {
		byScan[f.FoundMillis] = append(byScan[f.FoundMillis], fmt.Sprint(f.Class, " in ", f.Region))
	}
	for millis, found := range byScan {
		at, kinds := time.UnixMilli(millis), slices.Compact(slices.Sorted(slices.Values(found)))
		r.mark(history.MarkDrift, fmt.Sprintf("drift found (%d): %s", len(found), strings.Join(kinds, ", ")), at, at)
	}
}
