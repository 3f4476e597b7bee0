package survival

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestEachBlockerKeepsARegionFromBeingPromoted(t *testing.T) {
	for want, change := range map[Blocker]func(*View){
		Unblocked:          func(*View) {},
		NotCovered:         func(v *View) { v.Roster = *v.Roster.Uncover("east") },
		FailoverUnfinished: func(v *View) { v.Owners[3] = slot.Owner{Region: "west", Status: slot.Taken} },
		KeptOut:            func(v *View) { v.Intentions.Drains = map[string]Drained{"east": {KeepOut: true}} },
		IsLeaving:          func(v *View) { v.Regions[0].Leaving = true },
		Unhealthy:          func(v *View) { v.Regions[0].Healthy = 0 },
		AutomationIsOff:    func(v *View) { v.Intentions.AutomationOff = true },
	} {
		v := View{
			Self: "east", Owners: &slot.Map{},
			Roster:  Roster{Phase: On, Regions: map[string]Member{"east": {State: Joining, Covered: true}, "west": {State: Current}}},
			Regions: []Health{{Name: "east", Healthy: SilentFor}, {Name: "west", Vanished: true}},
		}
		change(&v)
		isPromoted := v.promote().Kind == Promote
		if got := PromotionBlocker(v, "east"); got != want || isPromoted != (want == Unblocked) {
			t.Errorf("the blocker is %q, want %q; promoted: %t", got, want, isPromoted)
		}
	}
}
