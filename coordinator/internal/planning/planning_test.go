package planning

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/plans"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// fixture is a coordinator in east, whose accounts all have their home in west. Its engine is txn.Step.
type fixture struct {
	t       *testing.T
	planner *Planner
	owners  slot.Map
	// answers has each region's answer to every request. Without one, the plan names the region and the request's gid.
	answers map[string]plans.Answer
	state   txn.State
	// before runs when the engine gets an event. It may be nil.
	before func(txn.Event)
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, answers: map[string]plans.Answer{}, state: txn.State{Gid: "g"}}
	for n := range f.owners {
		f.owners[n] = slot.Owner{Region: "west", Epoch: 1}
	}
	endpoints := map[string]string{}
	for _, region := range []string{"east", "west"} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			var requests []plans.Request
			err := json.NewDecoder(r.Body).Decode(&requests)
			var answers []plans.Answer
			for _, request := range requests {
				answer, isSet := f.answers[region]
				if request.Recall {
					answer = plans.Answer{}
				} else if !isSet {
					answer.Plan = fmt.Appendf(nil, "%q", region+request.Gid)
				}
				answers = append(answers, answer)
			}
			if err := errors.Join(err, json.NewEncoder(w).Encode(answers)); err != nil {
				t.Error(err)
			}
		}))
		t.Cleanup(server.Close)
		endpoints[region] = server.URL
	}
	table := registry.NewTable([]registry.Participant{{Name: "p", Endpoints: endpoints, Can: &registry.Capabilities{Plans: true}}})
	f.planner = &Planner{Region: "east", Owners: func() *slot.Map { return new(f.owners) }, Participants: func() *registry.Table { return table },
		HTTP: http.DefaultClient, Log: slog.New(slog.DiscardHandler)}
	return f
}

func branchOf(participant, payload string) txn.Branch {
	url := "lockstep://" + participant + "/b"
	return txn.Branch{ID: "1", Confirm: url + "/confirm", Cancel: url + "/cancel", Payload: []byte(payload)}
}

// execute has a digest of its own for each request, so a repeat must be recognized by its meaning.
func execute(payload string) txn.Event {
	b := branchOf("p", payload)
	b.Try = "lockstep://p/b/try"
	return txn.Execute{At: 1, Epoch: 1, Spec: txn.Spec{Mode: txn.ModeTCC, Digest: payload, Branches: []txn.Branch{b}}}
}

func (f *fixture) send(event txn.Event) error {
	_, err := f.planner.Around(f.t.Context(), engine.Request{Gid: "g", Event: event}, f.do)
	return err
}

func (f *fixture) do(_ context.Context, req engine.Request) (_ engine.Reply, err error) {
	if req.Event == nil {
		return engine.Reply{State: f.state}, nil
	}
	if f.before != nil {
		f.before(req.Event)
	}
	epoch := uint64(f.owners[slot.Of("g")].Epoch)
	switch e := req.Event.(type) {
	case txn.Execute:
		e.Epoch = epoch
		req.Event = e
	case txn.Prepare:
		e.Epoch = epoch
		req.Event = e
	}
	f.state, _, err = txn.Step(f.state, req.Event)
	return engine.Reply{State: f.state}, err
}

func (f *fixture) wantStored(event txn.Event, payload string) {
	f.t.Helper()
	if err := f.send(event); err != nil || string(f.state.Branches[0].Payload) != payload {
		f.t.Fatalf("%v; the branches are %+v, want the payload %s", err, f.state.Branches, payload)
	}
}

func (f *fixture) wantError(event txn.Event, isFinal bool, text string) {
	f.t.Helper()
	err := f.send(event)
	_, isRefusal := errors.AsType[*txn.Error](err)
	if err == nil || isRefusal != isFinal || errors.Is(err, engine.ErrUnavailable) == isFinal || !strings.Contains(err.Error(), text) {
		f.t.Fatalf("got %v, want %q, final: %t", err, text, isFinal)
	}
}

func TestOnlyARepeatIsAnsweredWithoutARoute(t *testing.T) {
	f := newFixture(t)
	noRoute := func(*registry.Table, txn.Gid, *txn.Branch) error { return errors.New("its region is out") }
	f.planner.RequireRoute = noRoute
	f.wantError(execute(`{}`), false, "its region is out")
	if f.state.Phase != txn.PhaseNone {
		t.Fatalf("the transaction is %s", f.state.Phase)
	}
	f.planner.RequireRoute = nil
	f.must(f.send(execute(`{}`)))
	f.planner.RequireRoute = noRoute
	f.must(f.send(execute(`{}`)))
}

func TestARepeatKeepsTheFirstPlanAndNeedsNone(t *testing.T) {
	f := newFixture(t)
	const stored = `{"lockstep_plan":"east","n":1}`
	f.wantStored(execute(`{"n":1}`), stored)
	f.answers["east"] = plans.Answer{Plan: []byte(`"redeployed"`)}
	f.wantStored(execute(`{"n": 1}`), stored)
	f.answers = map[string]plans.Answer{"east": {Error: "down"}, "west": {Error: "down"}}
	f.wantStored(execute(`{ "n":1}`), stored)
	f.wantError(execute(`{"n":2}`), true, "another body")
}

func TestNothingStartsWithoutAPlan(t *testing.T) {
	f := newFixture(t)
	f.answers = map[string]plans.Answer{"east": {Error: "down"}, "west": {Error: "slow"}}
	f.wantError(execute(`{}`), false, "in west: slow")
	f.answers["east"] = plans.Answer{Error: "try.x is wrong", Invalid: true}
	f.owners[slot.Of("g")].Lost = 1
	f.wantError(execute(`{}`), false, "try.x is wrong")
	if f.state.Phase != txn.PhaseNone {
		t.Fatalf("the transaction is %v", f.state.Phase)
	}
	f.answers = map[string]plans.Answer{"east": {Error: "down"}}
	f.wantStored(execute(`{}`), `{"lockstep_plan":"west"}`)
}

func TestARegisteredBranchIsPlannedInItsHome(t *testing.T) {
	f := newFixture(t)
	if err := f.send(txn.Prepare{At: 1, Epoch: 1, Spec: txn.Spec{Mode: txn.ModeTCC}}); err != nil {
		t.Fatal(err)
	}
	register := txn.Register{At: 1, Epoch: 1, Branch: branchOf("p", ` {"n":1}`)}
	f.answers["west"] = plans.Answer{Error: "down"}
	f.wantError(register, false, "down")
	clear(f.answers)
	f.wantStored(register, `{"lockstep_plan":"westg","n":1}`)
	f.answers["west"] = plans.Answer{Error: "down"}
	f.wantStored(register, `{"lockstep_plan":"westg","n":1}`)
	f.wantError(txn.Register{At: 1, Epoch: 1, Branch: branchOf("other", `{"lockstep_plan":{}}`)}, true, "reserved")
}

func TestAPlanCountsTowardsTheArbitersLimit(t *testing.T) {
	f := newFixture(t)
	f.answers["east"] = plans.Answer{Plan: fmt.Appendf(nil, "%q", strings.Repeat("x", txn.GlobalBytesMax))}
	event := execute(`{}`).(txn.Execute)
	event.Spec.Opt.Durability = txn.Global
	f.wantError(event, true, "too large with their plans")
}

// The earlier copy was planned by another version of the application, and can reach the engine before any of the later one's events.
func TestARefusedRequestNeverCommits(t *testing.T) {
	for arrival := range 4 {
		f := newFixture(t)
		earlier := execute(`{}`).(txn.Execute)
		earlier.Spec.Branches[0].Payload = []byte(`{"lockstep_plan":"valid"}`)
		arrive := func() {
			f.before = nil
			if _, err := f.do(t.Context(), engine.Request{Event: earlier}); err != nil {
				t.Fatal(err)
			}
		}
		events := 0
		f.before = func(txn.Event) {
			if events++; events > arrival {
				arrive()
			}
		}
		f.answers["east"] = plans.Answer{Error: "try.x is wrong", Invalid: true}
		if arrival == 0 {
			f.wantStored(execute(`{}`), `{"lockstep_plan":"valid"}`)
			continue
		}
		f.wantError(execute(`{}`), true, "try.x is wrong")
		if arrive(); f.state.Phase != txn.PhaseAborted || len(f.state.Branches) > 0 {
			t.Errorf("the earlier copy came after %d events, and the refused transaction is %v", arrival, f.state.Phase)
		}
		f.wantError(execute(`{}`), true, "use a new gid")
	}
}

func TestARepeatWithoutPlansStartsNothingIfItsTransactionIsGone(t *testing.T) {
	f := newFixture(t)
	f.wantStored(execute(`{}`), `{"lockstep_plan":"east"}`)
	f.answers = map[string]plans.Answer{"east": {Error: "down"}, "west": {Error: "down"}}
	f.before = func(txn.Event) { f.state = txn.State{Gid: "g"} }
	if f.wantError(execute(`{}`), false, "not started"); f.state.Phase != txn.PhaseNone {
		t.Errorf("it has started with %s", f.state.Branches[0].Payload)
	}
}

func TestAHandoverRefusesOnlyAClientsOwnEpoch(t *testing.T) {
	for own, isRefused := range map[string]bool{"": false, "1": true, "2": false} {
		f := newFixture(t)
		f.before = func(txn.Event) { f.owners[slot.Of("g")].Epoch = 2 }
		event := execute(`{}`).(txn.Execute)
		if own != "" {
			event.Spec.Labels = map[string]string{txn.EpochLabel: own}
		}
		if isRefused {
			f.wantError(event, true, "has moved since epoch 1")
		} else if f.wantStored(event, `{"lockstep_plan":"east"}`); len(f.state.Labels) > 0 {
			t.Errorf("it has the labels %v", f.state.Labels)
		}
	}
}

func TestNothingStartsBeforeTheParticipantsAreKnown(t *testing.T) {
	f := newFixture(t)
	table, reads := f.planner.Participants(), 0
	f.planner.Participants = func() *registry.Table {
		if reads++; reads < 3 {
			return nil
		}
		return table
	}
	f.wantStored(execute(`{}`), `{"lockstep_plan":"east"}`)
}

func TestAPlannedBranchNeedsItsOwnThreeCalls(t *testing.T) {
	for want, change := range map[string]func(*txn.Branch){
		"its try URL must be lockstep://p/b/try":           func(b *txn.Branch) { b.Try = "" },
		"its cancel URL must be lockstep://p/b/cancel":     func(b *txn.Branch) { b.Cancel = b.Confirm },
		"its cancel URL must be lockstep://p/other/cancel": func(b *txn.Branch) { b.Confirm = "lockstep://p/other/confirm" },
		"its confirm URL must be lockstep://p/b/confirm":   func(b *txn.Branch) { b.Confirm, b.Cancel = "http://elsewhere/b/confirm", "http://elsewhere/b/cancel" },
	} {
		f, request := newFixture(t), execute(`{"n":1}`).(txn.Execute)
		change(&request.Spec.Branches[0])
		if f.wantError(request, true, want); f.state.Phase != txn.PhaseNone {
			t.Errorf("%s: the transaction is %v", want, f.state.Phase)
		}
	}
}
