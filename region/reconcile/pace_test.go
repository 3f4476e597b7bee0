package reconcile

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
)

func TestALongScanRestsBetweenItsPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const page = 150 * time.Millisecond
		w := &Scheduler{Share: 0.25, Interval: time.Minute}
		rep, begun := compare.NewReport(0, w.pacer()), time.Now()
		var rests []time.Duration
		for range 5 {
			time.Sleep(page)
			before := time.Now()
			rep.Pace(t.Context())
			rests = append(rests, time.Since(before))
		}
		rests = append(rests, w.restAfter(rep, begun))
		if want := []time.Duration{0, 6 * page, 0, 6 * page, 0, 3 * page}; !slices.Equal(rests, want) {
			t.Errorf("rested %v, want %v", rests, want)
		}
	})
}
