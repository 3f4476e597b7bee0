package seed

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestOnlyARegionThatCannotBePromotedIsSeeded(t *testing.T) {
	current := survival.Member{State: survival.Current}
	for name, c := range map[string]struct {
		east, west survival.Member
		owner      string
		isAllowed  bool
	}{
		"out":                {west: current, owner: "west", isAllowed: true},
		"covered":            {east: survival.Member{Covered: true}, west: current, owner: "west"},
		"current":            {east: current, west: current, owner: "west"},
		"with slots":         {west: current, owner: "east"},
		"an outdated source": {owner: "west"},
	} {
		var owners slot.Map
		for n := range owners {
			owners[n] = slot.Owner{Region: c.owner, Strict: true}
		}
		roster := survival.Roster{Phase: survival.On, Regions: map[string]survival.Member{"east": c.east, "west": c.west}}
		if err := check(roster, &owners, "east", "west"); (err == nil) != c.isAllowed {
			t.Errorf("%s: %v", name, err)
		}
	}
}
