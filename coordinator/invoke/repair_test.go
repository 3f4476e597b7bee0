package invoke

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
)

func TestOnlyTheCoordinatorMarksARepair(t *testing.T) {
	if got := headersOf(&engine.Call{Repair: true, BegunAt: 7}, ""); got[headerRepair] != "true" || got["Lockstep-Begun"] != "7" {
		t.Errorf("a repair has the headers %v", got)
	}
	if got := headersOf(&engine.Call{OpWord: "confirm", BegunAt: 7}, ""); len(got) != 1 || got["Lockstep-Begun"] != "7" {
		t.Errorf("a confirm has %v", got)
	}
	if got := headersOf(&engine.Call{OpWord: "apply", BegunAt: 7}, ""); len(got) != 1 || got["Lockstep-Begun"] != "7" {
		t.Errorf("a first delivery has the headers %v", got)
	}
	if got := headersOf(&engine.Call{Headers: map[string]string{"lockstep-repair": "true", "lockstep-begun": "7"}}, ""); len(got) > 0 {
		t.Errorf("a client's header is passed on: %v", got)
	}
}

func TestOnlyTheCoordinatorMarksARerun(t *testing.T) {
	forged := map[string]string{"lockstep-rerun": "true"}
	if got := headersOf(&engine.Call{Headers: forged}, ""); len(got) != 0 {
		t.Errorf("a client's header has passed: %v", got)
	}
	if got := headersOf(&engine.Call{Rerun: true}, ""); got["Lockstep-Rerun"] != "true" {
		t.Errorf("a try has %v", got)
	}
}
