package survival

import (
	"reflect"
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestAStopWaitsOnlyForAnHeirThatCanBecomeCurrent(t *testing.T) {
	for name, c := range map[string]struct {
		heir            State
		isAutomationOff bool
		want            Stop
	}{
		"it will rejoin":     {Out, false, AwaitDrain},
		"it will not rejoin": {Out, true, StopUndrained},
		"it is current":      {Current, true, AwaitDrain},
	} {
		v := healthyView()
		v.Regions[0].Leaving, v.Regions[1].Reports[0].FollowsIntentions = true, true
		v.Roster.Regions["west"], v.Intentions.AutomationOff = Member{State: c.heir}, c.isAutomationOff
		if got := DecideStop(*v); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}

func TestASlotKeepsItsFirstHome(t *testing.T) {
	var i Intentions
	i.NoteHome(1, "west")
	i.NoteHome(1, "north")
	i.NoteHome(2, "north")
	if want := map[string][]int{"west": {1}, "north": {2}}; !reflect.DeepEqual(i.Homes, want) {
		t.Errorf("got %v, want %v", i.Homes, want)
	}
}

func TestOnlyANotedSlotThatIsElsewhereCausesAFailback(t *testing.T) {
	for owner, want := range map[string]Kind{"west": Wait, "east": FailBack} {
		v := healthyView()
		v.Intentions.NoteHome(1, "west")
		v.Owners[1] = slot.Owner{Region: owner, Status: slot.Active, Strict: true}
		if got := Decide(*v).Kind; got != want {
			t.Errorf("with the slot in %s: got %q, want %q", owner, got, want)
		}
	}
}

func TestADrainedRegionIsTheLastHeir(t *testing.T) {
	for name, c := range map[string]struct {
		intentions Intentions
		want       string
	}{
		"the first region":      {Intentions{}, "east"},
		"the operator's choice": {Intentions{Heirs: map[string]string{"west": "north"}}, "north"},
		"the first is drained":  {Intentions{Drains: map[string]Drained{"east": {}}}, "north"},
		"both are drained":      {Intentions{Drains: map[string]Drained{"east": {}, "north": {}}}, "east"},
	} {
		v := healthyView()
		if v.Intentions = c.intentions; v.heirOf("west") != c.want {
			t.Errorf("%s: got %q, want %q", name, v.heirOf("west"), c.want)
		}
	}
}
