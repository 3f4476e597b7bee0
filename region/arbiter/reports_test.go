package arbiter

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/survival"
)

// An observer that has just started, or whose timers have restarted, sees every report at the same age.
// Member IDs are random, so their order must not choose between the short timer and that of an orderly stop.
func TestTheNewestReportSaysWhetherARegionHasStoppedInOrder(t *testing.T) {
	a := ready(t)
	for _, c := range []struct {
		name   string
		writes []survival.Report
	}{
		{"a crash after a restart", []survival.Report{{Member: "z", Stopping: true}, {Member: "a"}}},
		{"a stop after a crash", []survival.Report{{Member: "z"}, {Member: "a", Stopping: true}}},
		{"a crash after another coordinator's stop", []survival.Report{{Member: "a"}, {Member: "z", Stopping: true}, {Member: "a", Beat: 1}}},
	} {
		var reports []survival.Report
		for _, report := range c.writes {
			report.Region = "west"
			var err error
			if reports, err = a.Reports(t.Context(), &report); err != nil {
				t.Fatal(err)
			}
		}
		west := new(survival.Detector).Observe("east", []string{"east", "west"}, reports, time.Second)[1]
		if want := c.writes[len(c.writes)-1].Stopping; west.Restarting != want {
			t.Errorf("%s: Restarting is %v, want %v", c.name, west.Restarting, want)
		}
	}
}
