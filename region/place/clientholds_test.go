package place

import (
	"context"
	"log/slog"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// doubtRig is a slot's holder with one transaction. ended has the branches that were ended by name.
type doubtRig struct {
	state txn.State
	ended []txn.BranchID
}

func (r *doubtRig) do(_ context.Context, req engine.Request) (_ engine.Reply, err error) {
	switch ev := req.Event.(type) {
	case engine.Adopt:
		r.state = ev.Tx.State
	case txn.Resolve:
		ev.Epoch = r.state.Epoch
		r.state, _, err = txn.Step(r.state, ev)
	}
	return engine.Reply{State: r.state}, err
}

func (r *doubtRig) find(t *testing.T, tries ...recovery.Try) {
	t.Helper()
	p := &Place{cfg: Config{Log: slog.New(slog.DiscardHandler), End: func(_ context.Context, _ engine.Move, try recovery.Try, _ txn.Op) error {
		r.ended = append(r.ended, try.Branch)
		return nil
	}}}
	if err := p.doubt(t.Context(), engine.Move{Owner: slot.Owner{Epoch: 202}}, "g", tries, true, r.do); err != nil {
		t.Fatal(err)
	}
}

func TestAProvenCommitConfirmsNoHoldThatAClientMayNotHaveRegistered(t *testing.T) {
	confirmed := recovery.Try{Gid: "g", Branch: "01", State: recovery.Confirmed}
	coordinators := recovery.Try{Gid: "g", Branch: "02", State: recovery.Tried}
	clients := recovery.Try{Gid: "g", Branch: "03", State: recovery.Tried, ByClient: true}

	var waiting doubtRig
	for range 2 {
		if waiting.find(t, confirmed, clients); !waiting.state.InDoubt {
			t.Fatalf("with a client's hold, it is %s", waiting.state.Phase)
		}
	}
	if _, err := waiting.do(t.Context(), engine.Request{Event: txn.Resolve{Reason: "ticket", ByOperator: true}}); err == nil {
		t.Error("an operator has aborted a proven commit")
	}
	if _, err := waiting.do(t.Context(), engine.Request{Event: txn.Resolve{Commit: true, Reason: "ticket", ByOperator: true}}); err != nil {
		t.Errorf("an operator cannot commit it: %v", err)
	}

	var committed doubtRig
	if committed.find(t, confirmed, coordinators); !committed.state.Phase.Commit() {
		t.Fatalf("with a coordinator's hold, it is %s", committed.state.Phase)
	}
	committed.state.Phase = txn.PhaseCommitted
	committed.find(t, clients, recovery.Try{Gid: "g", Branch: "04", State: recovery.Tried})
	if !slices.Equal(committed.ended, []txn.BranchID{"04"}) {
		t.Errorf("of the holds that were found later, %q are confirmed", committed.ended)
	}
}
