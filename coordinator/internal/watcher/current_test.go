package watcher

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestOnlyAWorkingCurrentRegionSilencesThePage(t *testing.T) {
	working, failing := survival.Report{}, survival.Report{FailingStore: "etcd"}
	for name, c := range map[string]struct {
		phase survival.Phase
		west  []survival.Report
		want  bool
	}{
		"without the mode":      {survival.Off, nil, false},
		"entering the mode":     {survival.Entering, nil, false},
		"one coordinator works": {survival.On, []survival.Report{failing, working}, false},
		"its stores fail":       {survival.On, []survival.Report{failing}, true},
		"it is silent":          {survival.On, nil, true},
	} {
		view := survival.View{
			Roster:  survival.Roster{Phase: c.phase, Regions: map[string]survival.Member{"east": {State: survival.Joining}, "west": {State: survival.Current}}},
			Regions: []survival.Health{{Name: "east", Reports: []survival.Report{working}}, {Name: "west", Reports: c.west}},
		}
		if got := lacksCurrent(view); got != c.want {
			t.Errorf("%s: lacksCurrent is %v", name, got)
		}
	}
}

func TestTheBudgetEndsBeforeTheArbiterIsFull(t *testing.T) {
	for _, c := range []struct {
		used, budget int64
		want         bool
	}{{30, 40, false}, {41, 40, true}, {50, 90, true}, {50, 0, false}} {
		if got := isOverBudget(engine.Usage{UsedBytes: c.used, QuotaBytes: 100}, c.budget); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
