package place

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/failover/recovery"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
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

func TestSupersededBranchesKeepTheirIndexes(t *testing.T) {
	theirs := &record.Tx{State: txn.State{Branches: []txn.Branch{{ID: "a", Cancel: "x"}, {ID: "b", Cancel: "x", After: []int{0}}}}}
	rest := withoutBranchesOf(theirs, &txn.State{Branches: []txn.Branch{{ID: "a"}}}).State.Branches
	if len(rest) != 2 || rest[0].Cancel != "" || rest[1].Cancel == "" || theirs.State.Branches[0].Cancel == "" {
		t.Errorf("got %+v", rest)
	}
}

func TestATriedBranchIsNotCancelledAtAnotherParticipantOfItsHost(t *testing.T) {
	arb, _ := arbitertest.Start(t)
	wallet := registry.Participant{Name: "wallet", Endpoints: map[string]string{"east": "http://east", "west": "http://west"}, Can: &registry.Capabilities{Apply: true, Movable: true}}
	if err := errors.Join(arb.Init(t.Context(), []string{"east", "west"}, time.Now(), func(int) string { return "east" }), registry.Set(t.Context(), arb, wallet)); err != nil {
		t.Fatal(err)
	}
	p, err := New(t.Context(), Config{Self: "east", Arbiter: arb, HTTP: http.DefaultClient})
	if err != nil {
		t.Fatal(err)
	}
	go p.registry.Run(t.Context())
	for p.registry.Table() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	p.owners.Store(&slot.Map{{Region: "east", Epoch: 101, Status: slot.Active}})
	for _, wasTried := range []bool{false, true} {
		call, err := p.Resolve(&engine.Call{Op: txn.OpCancel, Mode: txn.ModeTCC, URL: "http://gateway/inventory/cancel", WasTried: wasTried})
		if err != nil || (len(call.PossibleAliases) == 0) != wasTried {
			t.Errorf("tried: %v; the call is %+v; error: %v", wasTried, call, err)
		}
	}
}

func TestASupersededCommitIsListedWhereNobodyCanInspectIt(t *testing.T) {
	for phase, want := range map[txn.Phase]string{txn.PhaseCommitted: "listed", txn.PhasePrepared: "http://shop/cancel"} {
		var got string
		p := &Place{registry: &registry.Registry{}, cfg: Config{Log: slog.New(slog.DiscardHandler),
			Post:             func(context.Context, *record.Tx) error { got += "posted"; return nil },
			ListPartlyPosted: func(context.Context, txn.Gid, error) error { got += "listed"; return nil },
			Cancel: func(_ context.Context, _ engine.Move, tx *record.Tx) error {
				got += tx.State.Branches[0].Cancel
				return nil
			},
		}}
		theirs := &record.Tx{State: txn.State{Phase: phase, Branches: []txn.Branch{{ID: "02", Confirm: "http://shop/confirm", Cancel: "http://shop/cancel"}}}}
		if err := p.endSuperseded(t.Context(), engine.Move{}, theirs, &txn.State{}); err != nil || got != want {
			t.Errorf("a record that is %s: got %q; error: %v", phase, got, err)
		}
	}
}

func TestAnAlteredBranchIsListedIfItsOriginalStaysPostedAtHome(t *testing.T) {
	var isBlocked atomic.Bool
	database := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var order struct{ Do, Account string }
		if r.URL.Path == protocol.Repair && json.NewDecoder(r.Body).Decode(&order) == nil {
			isBlocked.Store(order.Do == "block" && order.Account == "ann")
		}
		if err := json.NewEncoder(w).Encode(protocol.CommitAnswer{Differing: []string{"altered"}}); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(database.Close)
	arb, _ := arbitertest.Start(t)
	wallet := registry.Participant{Name: "wallet", Endpoints: map[string]string{"east": database.URL, "west": database.URL + "/west"}, Can: &registry.Capabilities{Apply: true, Movable: true}}
	if err := errors.Join(arb.Init(t.Context(), []string{"east", "west"}, time.Now(), func(int) string { return "east" }), registry.Set(t.Context(), arb, wallet)); err != nil {
		t.Fatal(err)
	}
	p, err := New(t.Context(), Config{Self: "east", Arbiter: arb, HTTP: http.DefaultClient})
	if err != nil {
		t.Fatal(err)
	}
	go p.registry.Run(t.Context())
	for p.registry.Table() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	for _, c := range []struct {
		id   txn.BranchID
		home string
		want bool
	}{{"altered", "east", true}, {"altered", "west", false}, {"equivalent", "east", false}} {
		var owners slot.Map
		owners[slot.Of("ann")].Region = c.home
		p.owners.Store(&owners)
		isListed := false
		p.cfg.ListPartlyPosted = func(context.Context, txn.Gid, error) error { isListed = true; return nil }
		commit := func(payload string) *txn.State {
			return &txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitted, Branches: []txn.Branch{{ID: c.id, Confirm: "lockstep://wallet/earn/confirm", Cancel: "lockstep://wallet/earn/cancel", Account: "ann", Payload: []byte(payload)}}}
		}
		if err := p.listAlteredAtHome(t.Context(), commit("1"), commit("2")); err != nil || isListed != c.want {
			t.Errorf("%+v: listed: %t; error: %v", c, isListed, err)
		}
		if got := isBlocked.Swap(false); got != c.want {
			t.Errorf("%+v: blocked: %t", c, got)
		}
		p.cfg.Cancel = func(context.Context, engine.Move, *record.Tx) error { return nil }
		err := p.endSuperseded(t.Context(), engine.Move{}, &record.Tx{State: *commit("1")}, &txn.State{})
		if got := isBlocked.Swap(false); err != nil || got != (c.home == "east") {
			t.Errorf("%+v, left out of the repeat: blocked: %t; error: %v", c, got, err)
		}
	}
}
