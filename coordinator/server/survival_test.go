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
	try := &engine.Call{Op: txn.OpTry, Timeout: time.Second}
	done, failed := engine.CallResult{Call: try, Outcome: txn.Done}, engine.CallResult{Call: try, Outcome: txn.Unknown}
	late := engine.CallResult{Call: try, Outcome: txn.Unknown, Took: try.Timeout}
	cancelled := engine.CallResult{Call: &engine.Call{Op: txn.OpCancel}, Outcome: txn.Done}
	for name, c := range map[string]struct {
		hasTimedOut bool
		calls       []engine.CallResult
		failing     int
	}{
		"slow, beside an idle one": {true, []engine.CallResult{done}, 0},
		"no calls":                 {true, nil, 2},
		"nothing takes effect":     {true, []engine.CallResult{{Call: try, Outcome: txn.Refused}, {Call: try, Outcome: txn.Ongoing}}, 2},
		"most calls fail":          {true, []engine.CallResult{done, failed, failed}, 2},
		"most calls time out":      {true, []engine.CallResult{done, late, late}, 0},
		"nearly all time out":      {true, append(slices.Repeat([]engine.CallResult{late}, timeoutsPerSuccess+1), done), 2},
		"only cancels succeed":     {true, []engine.CallResult{cancelled, late}, 2},
		"the probe got an error":   {false, []engine.CallResult{done}, 2},
	} {
		var tracker paths.Tracker
		for _, result := range c.calls {
			tracker.Call(paths.Key{Participant: "busy"}, result)
		}
		probed := []health.Component{{Kind: health.Participant, Name: "busy", HasTimedOut: c.hasTimedOut}, {Kind: health.Participant, Name: "idle", HasTimedOut: true}}
		markOverloaded(probed, func(participant string) paths.Progress {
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
