package control

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestASlotDoesNotMoveWhileItHasAnAtRiskPolicy(t *testing.T) {
	var owners slot.Map
	owners[0] = slot.Owner{Region: "west", Epoch: 202, Status: slot.Active, Seal: &slot.Seal{Epoch: 101, Forced: true}}
	owners[0].Risk.Policy = slot.Block
	for lost, movable := range map[slot.Epoch]bool{101: false, 0: true} {
		owners[1].Lost = lost
		var p preflight
		p.checkRecovery(&arbiter.Deployment{Regions: []string{"east", "west"}}, &owners, []int{0})
		if p.checks[0].OK != movable {
			t.Errorf("with another slot lost at epoch %d: %+v", lost, p.checks[0])
		}
	}
}
