package watcher

import (
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestARecoveryHoldsOnlyWithinItsOutage(t *testing.T) {
	t.Parallel()
	recovery := job{action: survival.Action{Kind: survival.Recover, Region: "west"}, leftMillis: 1000}
	for name, c := range map[string]struct {
		member  survival.Member
		healthy time.Duration
		want    bool
	}{
		"the same outage":   {survival.Member{LeftMillis: 1000}, time.Second, true},
		"a later outage":    {survival.Member{LeftMillis: 2000}, time.Second, false},
		"it fails again":    {survival.Member{LeftMillis: 1000}, 0, false},
		"it is joining now": {survival.Member{State: survival.Joining, LeftMillis: 1000}, time.Second, false},
	} {
		view := survival.View{
			Roster:  survival.Roster{Phase: survival.On, Regions: map[string]survival.Member{"west": c.member}},
			Regions: []survival.Health{{Name: "east", Healthy: time.Minute}, {Name: "west", Healthy: c.healthy}},
		}
		if got := recovery.stillHolds(view); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
