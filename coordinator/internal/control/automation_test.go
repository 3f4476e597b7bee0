package control

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestACommandWaitsForExactlyWhatItReports(t *testing.T) {
	current, out := survival.Member{State: survival.Current}, survival.Member{State: survival.Out}
	keptOut := survival.Intentions{Drains: map[string]survival.Drained{"east": {KeepOut: true}}}
	noted := survival.Intentions{Homes: map[string][]int{"east": {1}}}
	for name, c := range map[string]struct {
		pending    func(string, *arbiter.Orders, *slot.Map) string
		east       survival.Member
		intentions survival.Intentions
		owner      string
		isDone     bool
	}{
		"a drain with slots left":           {pendingDrain, current, survival.Intentions{}, "east", false},
		"a drain":                           {pendingDrain, current, survival.Intentions{}, "west", true},
		"kept out, but still current":       {pendingDrain, current, keptOut, "west", false},
		"kept out":                          {pendingDrain, out, keptOut, "west", true},
		"a return with slots away":          {pendingReturn, current, noted, "west", false},
		"the return of a region that's out": {pendingReturn, out, noted, "east", false},
		"the return of the last region":     {pendingReturn, survival.Member{State: survival.Current, Displaced: true}, noted, "east", true},
	} {
		orders := arbiter.Orders{Roster: survival.Roster{Phase: survival.On, Regions: map[string]survival.Member{"east": c.east}}, Intentions: c.intentions}
		var owners slot.Map
		for n := range owners {
			owners[n] = slot.Owner{Region: c.owner, Status: slot.Active}
		}
		if got := c.pending("east", &orders, &owners); (got == "") != c.isDone {
			t.Errorf("%s: it waits for %q", name, got)
		}
	}
}

func TestAWaitingCommandShowsTheAutomaticStepOfItsRegion(t *testing.T) {
	rejoining := survival.Report{ProgressOf: "west", Progress: "west has 7 slots left to hand back"}
	failing := survival.Report{Problem: "recover west: the wallet does not answer"}
	stopped := rejoining
	stopped.Stopping = true
	for name, c := range map[string]struct {
		region  string
		reports []survival.Report
		want    string
	}{
		"a step":                       {"west", []survival.Report{{}, rejoining}, ": " + rejoining.Progress},
		"a step after a failure":       {"west", []survival.Report{failing, rejoining}, ": " + rejoining.Progress},
		"a killed coordinator's step":  {"west", []survival.Report{{ProgressOf: "west", Progress: "old"}, rejoining}, ": " + rejoining.Progress},
		"only a failure":               {"west", []survival.Report{failing, {}}, ": " + failing.Problem},
		"another region's step":        {"east", []survival.Report{rejoining}, ""},
		"a stopped coordinator's step": {"west", []survival.Report{stopped}, ""},
	} {
		if got := automaticStep(c.region, c.reports); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
