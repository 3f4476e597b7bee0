package server

import (
	"slices"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/paths"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestOnlyAnOverloadExcusesAFailedProbe(t *testing.T) {
	table := registry.NewTable([]registry.Participant{{Name: "busy", Placement: registry.Replicated}, {Name: "idle", Placement: registry.Replicated}})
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
		probed := []health.Component{{Kind: health.Participant, Name: "busy", HasTimedOut: c.hasTimedOut}, {Kind: health.Participant, Name: "idle", HasTimedOut: true}}
		markOverloaded(probed, func(participant string) (bool, bool) {
			return tracker.Progress(paths.Key{Participant: participant}, time.Time{})
		})
		if got := control.FailingService(table, probed); (got == "") != (c.failing == 0) {
			t.Errorf("%s: the failing service is %q", name, got)
		}
		if left := slices.DeleteFunc(probed, func(c health.Component) bool { return c.Overloaded }); len(left) != c.failing {
			t.Errorf("%s: %d participants count as failing, want %d", name, len(left), c.failing)
		}
	}
}
