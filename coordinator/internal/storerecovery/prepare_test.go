package storerecovery

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// A slot that stays in the failover's target keeps its Risk after the failed region has recovered.
func TestARecoveryDoesNotRestoreAPolicyThatHasEnded(t *testing.T) {
	recovered := slot.Owner{Region: "west", Epoch: 202, Status: slot.Active, Seal: &slot.Seal{Epoch: 101, Forced: true}, Risk: slot.Risk{Policy: slot.Block}}
	ended := OneRegion("west").Owners()
	ended[0], ended[1] = recovered, recovered
	inForce := *ended
	inForce[1].Lost = 101
	if got := homesOf(&inForce, "west")[0].Risk; got != string(slot.Block) {
		t.Errorf("while another slot of the failed region has not recovered, the policy is %q", got)
	}
	if got := homesOf(ended, "west")[0].Risk; got != "" {
		t.Errorf("after the recovery of the failed region, the policy is %q", got)
	}
	if sameHomes(&inForce, ended) {
		t.Error("a database's recovery does not notice that the policy has ended meanwhile")
	}
}
