package planning

import (
	"context"
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestADeposedRegionGivesNoAnswerThatANewOwnerMayHaveMadeFalse(t *testing.T) {
	workflow, saga := txn.Spec{Mode: txn.ModeWorkflow}, txn.Spec{Mode: txn.ModeSaga}
	for name, c := range map[string]struct {
		stored     txn.State
		event      txn.Event
		isWithheld bool
	}{
		"a workflow's progress":      {txn.State{Mode: txn.ModeWorkflow, Phase: txn.PhasePrepared}, txn.Prepare{Spec: workflow}, true},
		"a workflow's outcome":       {txn.State{Mode: txn.ModeWorkflow, Phase: txn.PhaseAborted}, txn.Prepare{Spec: workflow}, false},
		"a query of a stopped saga":  {txn.State{Mode: txn.ModeSaga, Phase: txn.PhaseRunning, Stopped: true}, nil, true},
		"a repeat of a stopped saga": {txn.State{Mode: txn.ModeSaga, Phase: txn.PhaseRunning, Stopped: true}, txn.Submit{Spec: saga}, true},
		"a query of a running saga":  {txn.State{Mode: txn.ModeSaga, Phase: txn.PhaseRunning}, nil, false},
	} {
		f := newFixture(t)
		f.state = c.stored
		f.planner.ConfirmOwners = func(context.Context, *slot.Map, ...int) error { return errors.New("the slot has moved") }
		if err := f.send(c.event); errors.Is(err, engine.ErrUnavailable) != c.isWithheld {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestASagaAtReplicatedAccountsIsPointedToTCC(t *testing.T) {
	for url, needsTheMode := range map[string]bool{"lockstep://r/earn/try": false, "lockstep://r/earn/action": true} {
		f := newReplicatedFixture(t)
		submit := txn.Submit{At: 1, Epoch: 1, Spec: txn.Spec{Mode: txn.ModeSaga, Branches: []txn.Branch{{ID: "01", Try: url}}}}
		f.owners[slot.Of("g")].Strict = true
		f.wantError(submit, true, "use TCC")
		f.owners[slot.Of("g")].Strict = false
		if err := f.send(submit); (err == nil) != needsTheMode {
			t.Errorf("%s without --survive region: %v", url, err)
		}
	}
}
