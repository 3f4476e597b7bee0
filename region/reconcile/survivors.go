package reconcile

import (
	"slices"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/findings"
)

// This file limits a watch to what can be judged while a failed-over region has not recovered.
//
// That region may be the only one that knows a transaction, so a hold, a posting or a decision without a record proves nothing yet.
// The watch reports only differences from records that the survivors have. It closes no finding, and reads no old data but balances.

// withoutFailoverEffects returns the findings that a watch of the survivors reports.
func (w *Scheduler) withoutFailoverEffects(found []Finding) []Finding {
	return slices.DeleteFunc(found, func(f Finding) bool {
		switch {
		case f.Participant == "": // The survivors may have received different parts of the failed region's last events.
			return f.Scan.At < w.From || !slices.Contains([]Class{RecordAltered, StatusFlipped, Overwritten, EventMissing}, f.Class)
		case f.Gid == "":
			return f.Class != AmountAltered || f.Account == ""
		}
		return f.Scan.At == 0 || findings.OfHold(&f) // Only a branch of a finished transaction has a time.
	})
}
