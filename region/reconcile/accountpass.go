package reconcile

import (
	"maps"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
)

// period is short enough for a repair to find its payloads in the journal.
func (w *Scheduler) period() time.Duration {
	if w.kept == 0 {
		return compare.PassPeriod
	}
	return min(compare.PassPeriod, max(time.Since(time.UnixMilli(w.kept))/2, time.Minute).Round(time.Minute))
}

// passesWith returns the checkpoint's passes with one replaced, and without those of removed participants.
func (w *Scheduler) passesWith(name string, pass AccountPass) map[string]AccountPass {
	passes := map[string]AccountPass{}
	maps.Copy(passes, w.at.Passes)
	passes[name] = pass
	maps.DeleteFunc(passes, func(name string, _ AccountPass) bool { return w.Scanner.Table.Named(name) == nil })
	return passes
}
