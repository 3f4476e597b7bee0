package server

import (
	"slices"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func TestOnlyAnOverloadExcusesAFailedProbe(t *testing.T) {
	for name, c := range map[string]struct {
		hasTimedOut bool
		calls       []txn.Outcome
		failing     int
	}{
		"slow, beside an idle one": {true, []txn.Outcome{txn.Done}, 0},
		"no calls":                 {true, nil, 2},
		"nothing takes effect":     {true, []txn.Outcome{txn.Refused, txn.Ongoing}, 2},
		"most calls fail":          {true, []txn.Outcome{txn.Done, txn.Unknown, txn.Unknown}, 2},
		"the probe got an error":   {false, []txn.Outcome{txn.Done}, 2},
	} {
		var tracker paths.Tracker
		for _, outcome := range c.calls {
			tracker.Call(paths.Key{Participant: "busy"}, engine.CallResult{Outcome: outcome})
		}
		probed := []health.Component{{Name: "busy", HasTimedOut: c.hasTimedOut}, {Name: "idle", HasTimedOut: true}}
		markOverloaded(probed, func(participant string) (bool, bool) {
			return tracker.Progress(paths.Key{Participant: participant}, time.Time{})
		})
		if left := slices.DeleteFunc(probed, func(c health.Component) bool { return c.Overloaded }); len(left) != c.failing {
			t.Errorf("%s: %d participants count as failing, want %d", name, len(left), c.failing)
		}
	}
}
