package ending

import (
	"context"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestADisplacedCommitIsCompensatedOnlyAfterItsRecordIsGivenUp(t *testing.T) {
	for _, c := range []struct {
		isAltered bool
		lost      slot.Epoch
		want      bool
	}{{true, 0, true}, {true, 1, false}, {false, 0, false}} {
		var owners slot.Map
		owners[slot.Of("g")].Lost = c.lost
		stored := map[txn.Gid]txn.State{"g": {Mode: txn.ModeTCC, Phase: txn.PhaseAborted}}
		ender := Ender{
			Engine: func(_ context.Context, req engine.Request) (engine.Reply, error) {
				return engine.Reply{State: stored[req.Gid]}, nil
			},
			Deployment:      &posting.Deployment{Owners: &owners},
			CheckURL:        func(string) error { return nil },
			RequireUpgraded: func(context.Context, bool) error { return nil },
			IsAlteredRepeat: func(context.Context, *txn.State) (bool, error) { return c.isAltered, nil },
		}
		result, err := ender.End(t.Context(), "g", Request{Action: Void, Compensation: []Branch{{ID: "refund"}}, DryRun: true})
		if (err == nil) != c.want || (len(result.Steps) == 1) != c.want {
			t.Errorf("%+v: %v; error: %v", c, result.Steps, err)
		}
	}
}

func TestDiscardingAMessageVoidsNoOtherCall(t *testing.T) {
	rejected := txn.Branch{ID: "hook", Confirm: "http://hook", Message: true, Two: txn.OpState{Rejections: txn.MessageRejectionsMax}}
	state := txn.State{Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, Branches: []txn.Branch{rejected, {ID: "credit", Confirm: "http://bank"}}}
	r := run{Request: Request{Action: Void, Unverified: true}, state: state}
	if chosen, err := r.choose(); err == nil {
		t.Errorf("without --branch, it voids the branches %v", chosen)
	}
	r.Branches = []string{"hook"}
	if chosen, err := r.choose(); err != nil || len(chosen) != 1 || chosen[0] != 0 {
		t.Errorf("with --branch, it voids the branches %v: %v", chosen, err)
	}
}

func TestNoVoidIsStoredInACommitThatWouldStayOpen(t *testing.T) {
	f := newFixture(t)
	f.begin(txn.Execute{Spec: txn.Spec{Mode: txn.ModeTCC, Branches: []txn.Branch{{ID: "credit", Confirm: "typo"}, {ID: "hook", Confirm: "typo", Message: true}}}})
	f.end(Request{Action: Void, Unverified: true, NoCompensation: true, Branches: []string{"credit"}}, false, txn.PhaseCommitting, `branch "hook" fails too`)
	if f.state.IsVoid(0) {
		t.Fatal("the credit is void, but a failover would post it")
	}
	f.end(Request{Action: Void, Unverified: true, NoCompensation: true, Branches: []string{"credit", "hook"}}, true, txn.PhaseCommitted, `branch "hook" is void`)
}
