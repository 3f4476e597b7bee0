package engine_test

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestARepeatGetsItsOutcomeAfterTheBodyWasTrimmed(t *testing.T) {
	t.Parallel()
	spec := txn.Spec{Mode: txn.ModeTCC, Digest: "body"}
	for _, repeat := range []txn.Event{txn.Execute{Spec: spec}, txn.Prepare{Spec: spec}} {
		c := engine.NewCore("me", engine.Limits{}, nil)
		c.Hold(1, engine.Claim{Slot: slot.Of("g"), Term: 1, Epoch: 1}, nil)
		asked := c.Ask(1, engine.Request{Gid: "g", Event: repeat, Want: engine.WantAccepted})
		c.Found(1, c.Drain().Lookups[0], &record.Tx{Trimmed: true, State: txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitted}})
		if rep, answered, err := asked.Answer(); !answered || err != nil || rep.State.Phase != txn.PhaseCommitted {
			t.Errorf("%T: answered %v, phase %s, error %v", repeat, answered, rep.State.Phase, err)
		}
	}
}
