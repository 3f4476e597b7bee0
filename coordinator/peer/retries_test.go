package peer

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/peer/peerpb"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func TestLabelsAndRetryTimesSurviveTheHop(t *testing.T) {
	spec, err := specFromPB(specToPB(&txn.Spec{Mode: txn.ModeTCC, Labels: map[string]string{"order_no": "1"}}))
	if err != nil {
		t.Fatal(err)
	}
	stuck := txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, Epoch: 1, BegunAt: 1, DecidedAt: 2, UpdatedAt: 2, Labels: spec.Labels,
		Branches: []txn.Branch{{ID: "1", Confirm: "http://p/c", Two: txn.OpState{Attempts: 3, Fails: 3, NextAt: 5000}}}}
	out, err := server{e: answering{rep: engine.Reply{State: stuck}}}.Do(t.Context(), &peerpb.DoRequest{Gid: "g", Want: uint32(engine.WantAccepted)})
	if err != nil {
		t.Fatal(err)
	}
	if got, err := decodeReply(out, "g"); err != nil || txn.NextWake(&got.State) != 5000 || got.State.Labels["order_no"] != "1" {
		t.Errorf("got %+v, %v", got.State, err)
	}
}
