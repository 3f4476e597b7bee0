package reconcile

import (
	"context"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/arbiter"
)

// repairMargin covers the duration of a repair, whose recorded time is its start.
const repairMargin = 10 * time.Second

// withoutRepaired drops the findings that were repaired while a background scan ran. The scan may have read the records before the repair,
// and would open them again. If the drift is still there, a later scan reports it.
func withoutRepaired(ctx context.Context, a *arbiter.Arbiter, found []Finding, began time.Time) ([]Finding, error) {
	if len(found) == 0 {
		return found, nil
	}
	known, err := List(ctx, a)
	repaired := map[string]bool{}
	for _, f := range known {
		repaired[f.ID] = f.Status == Repaired && f.RepairedMillis >= began.Add(-repairMargin).UnixMilli()
	}
	return slices.DeleteFunc(found, func(f Finding) bool {
		f.identify()
		return repaired[f.ID]
	}), err
}
