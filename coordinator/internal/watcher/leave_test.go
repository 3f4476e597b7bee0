package watcher

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestAStopWaitsForTheFirstReportOfARegionThatHasJustStarted(t *testing.T) {
	for reportsAfter, want := range map[time.Duration]error{2 * time.Second: nil, time.Minute: errNoHeir} {
		synctest.Test(t, func(t *testing.T) {
			w := new(Watcher).Prepared()
			w.departure.verdict.Store(int32(survival.StopUnlessHeirReports))
			drain := time.AfterFunc(reportsAfter, func() { w.departure.verdict.Store(int32(survival.StopDrained)) })
			defer drain.Stop()
			if err := w.Leave(t.Context()); !errors.Is(err, want) {
				t.Errorf("with a report after %v: got %v, want %v", reportsAfter, err, want)
			}
		})
	}
}
