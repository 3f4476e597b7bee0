package ending

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/posting"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// fixture runs the transaction "g" on the real state machine.
type fixture struct {
	Ender
	t     *testing.T
	state txn.State
	// fails decides a call of the engine. By default, an address with "typo" fails.
	fails func(address string) bool
	// answered are the addresses of the calls that have succeeded.
	answered    []string
	isRegionOut bool
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, state: txn.State{Gid: "g"}, fails: func(address string) bool { return strings.Contains(address, "typo") }}
	f.Ender = Ender{
		Engine: func(_ context.Context, req engine.Request) (engine.Reply, error) {
			if req.Gid != "g" {
				return engine.Reply{}, nil
			}
			err := f.step(req.Event)
			return engine.Reply{State: f.state}, err
		},
		CheckURL:        func(string) error { return nil },
		AwaitReplicated: func(context.Context, txn.Gid) error { return nil },
		RequireUpgraded: func(_ context.Context, everyRegion bool) error {
			if f.isRegionOut && everyRegion {
				return errors.New("region west does not answer")
			}
			return nil
		},
	}
	return f
}

func (f *fixture) step(event txn.Event) error {
	state, effects, err := txn.Step(f.state, event)
	f.state = state
	for _, effect := range effects {
		call, ok := effect.(txn.Invoke)
		if !ok {
			continue
		}
		i := slices.IndexFunc(state.Branches, func(b txn.Branch) bool { return b.ID == call.Branch })
		address, reply := state.Branches[i].Try, txn.Reply{Branch: call.Branch, Op: call.Op, Attempt: call.Attempt, Outcome: txn.Unknown}
		if state.Phase.Decided() {
			address = state.SecondURL(i)
		}
		if !f.fails(address) {
			reply.Outcome, f.answered = txn.Done, append(f.answered, address)
		}
		err = errors.Join(err, f.step(reply))
	}
	return err
}

func (f *fixture) begin(events ...txn.Event) {
	f.t.Helper()
	for _, event := range events {
		if err := f.step(event); err != nil {
			f.t.Fatal(err)
		}
	}
}

// end checks the phase after a request, that the transaction is not left stopped, and a part of the error or of the steps.
func (f *fixture) end(request Request, succeeds bool, phase txn.Phase, text string) {
	f.t.Helper()
	result, err := f.End(f.t.Context(), "g", request)
	output := strings.Join(result.Steps, "\n")
	if err != nil {
		output = err.Error()
	}
	if (err == nil) != succeeds || f.state.Phase != phase || f.state.Stopped || !strings.Contains(output, text) {
		f.t.Fatalf("%+v: it is %s, stopped: %v; steps: %q; error: %v", request, f.state.Phase, f.state.Stopped, result.Steps, err)
	}
}

func stuckSaga(t *testing.T, firstCompensation, secondCompensation string) *fixture {
	f := newFixture(t)
	f.begin(txn.Submit{Spec: txn.Spec{Mode: txn.ModeSaga, Branches: []txn.Branch{
		{ID: "1", Try: "debit", Cancel: firstCompensation}, {ID: "2", Try: "typo", Cancel: secondCompensation, After: []int{0}},
	}}})
	return f
}

func TestVoidAbortsASagaAndCompensatesItsSteps(t *testing.T) {
	f := stuckSaga(t, "refund", "revoke")
	f.end(Request{Action: Post}, false, txn.PhaseRunning, "--void")
	f.end(Request{Action: Void, DryRun: true}, true, txn.PhaseRunning, "would abort")
	f.isRegionOut = true
	for range 2 {
		f.end(Request{Action: Void}, true, txn.PhaseAborted, "has acknowledged its compensate")
	}
	if want := []string{"debit", "revoke", "refund"}; !slices.Equal(f.answered, want) {
		t.Errorf("got %q, want %q", f.answered, want)
	}
}

func TestVoidSkipsOnlyTheCompensationOfTheFailingStep(t *testing.T) {
	f := stuckSaga(t, "refund", "typo")
	f.isRegionOut = true
	f.end(Request{Action: Void, Unverified: true}, false, txn.PhaseRunning, "does not answer")
	f.isRegionOut = false
	f.end(Request{Action: Void}, false, txn.PhaseAborting, "--unverified")
	f.end(Request{Action: Void, Unverified: true}, true, txn.PhaseAborted, `branch "2" is void`)
	if want := []string{"debit", "refund"}; !slices.Equal(f.answered, want) {
		t.Errorf("got %q, want %q", f.answered, want)
	}

	f = stuckSaga(t, "another typo", "typo")
	for range 2 {
		f.end(Request{Action: Void, Unverified: true}, false, txn.PhaseAborting, `branch "1"`)
	}
	f.end(Request{Action: Void, Unverified: true, Branches: []string{"1"}}, true, txn.PhaseAborted, `branch "1" is void`)
}

func TestVoidNeedsANameIfSeveralStepsMayHaveRun(t *testing.T) {
	f := newFixture(t)
	f.begin(txn.Submit{Spec: txn.Spec{Mode: txn.ModeSaga, Opt: txn.Options{Concurrent: true}, Branches: []txn.Branch{
		{ID: "1", Try: "typo", Cancel: "typo"}, {ID: "2", Try: "typo", Cancel: "typo"},
	}}})
	f.end(Request{Action: Void, Unverified: true}, false, txn.PhaseAborting, "name each one")
	f.end(Request{Action: Void, Unverified: true, Branches: []string{"1", "2"}}, true, txn.PhaseAborted, `branch "2" is void`)
}

func TestVoidNeedsANameForTheLastOfSeveralUncertainSteps(t *testing.T) {
	for _, firstCompensation := range []string{"typo", "refund"} {
		f := newFixture(t)
		f.begin(txn.Submit{Spec: txn.Spec{Mode: txn.ModeSaga, Opt: txn.Options{Concurrent: true}, Branches: []txn.Branch{
			{ID: "1", Try: "typo", Cancel: firstCompensation}, {ID: "2", Try: "typo", Cancel: "typo"},
		}}})
		f.end(Request{Action: Void}, false, txn.PhaseAborting, "--unverified")
		if firstCompensation == "typo" {
			f.end(Request{Action: Void, Unverified: true, Branches: []string{"1"}}, false, txn.PhaseAborting, `branch "2"`)
		}
		f.end(Request{Action: Void, Unverified: true}, false, txn.PhaseAborting, "name each one")
	}
}

func TestVoidNeedsNoNameBesideAStepThatNeverStarted(t *testing.T) {
	f := newFixture(t)
	f.begin(txn.Submit{Spec: txn.Spec{Mode: txn.ModeSaga, Branches: []txn.Branch{
		{ID: "1", Try: "typo", Cancel: "typo"}, {ID: "2", Try: "debit", Cancel: "refund", After: []int{0}},
	}}})
	f.end(Request{Action: Void, Unverified: true}, true, txn.PhaseAborted, `branch "1" is void`)
}

// An older holder takes the abort for a read.
func TestVoidDoesNotReportAnAbortThatWasIgnored(t *testing.T) {
	f := stuckSaga(t, "refund", "revoke")
	serve := f.Engine
	f.Engine = func(ctx context.Context, req engine.Request) (engine.Reply, error) {
		if _, isCorrection := req.Event.(txn.Correct); isCorrection {
			req.Event = txn.Tick{}
		}
		return serve(ctx, req)
	}
	if _, err := f.End(t.Context(), "g", Request{Action: Void}); err == nil || !strings.Contains(err.Error(), "is not aborted") {
		t.Errorf("got %v", err)
	}
}

// database is a replicated participant with one branch.
type database struct {
	*httptest.Server
	mu           sync.Mutex
	ops          map[string]string
	refusesHolds bool
}

func newDatabase(t *testing.T) *database {
	d := &database{ops: map[string]string{}}
	d.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d.mu.Lock()
		defer d.mu.Unlock()
		switch op := path.Base(r.URL.Path); {
		case r.URL.Path == protocol.Inspect:
			if err := json.NewEncoder(w).Encode([]protocol.Inspected{{Ops: d.ops}}); err != nil {
				t.Error(err)
			}
		case d.refusesHolds:
			w.WriteHeader(http.StatusConflict)
		case op == "try" || op == "hold":
			d.ops["try"] = "try"
		case op == "confirm" || op == "apply":
			d.ops["confirm"] = "confirm"
		default:
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	t.Cleanup(d.Close)
	return d
}

func (d *database) isConfirmed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.ops["confirm"] != ""
}

// withoutHold returns a commit whose confirm fails until its home has posted it. The replica's region is out.
func withoutHold(t *testing.T, confirm string) (_ *fixture, home *database) {
	f, home, replica := newFixture(t), newDatabase(t), newDatabase(t)
	replica.Close()
	f.isRegionOut = true
	f.Runner.HTTP = home.Client()
	f.Deployment = &posting.Deployment{Regions: []string{"east", "west"}, Owners: ownedByEast(), Table: registry.NewTable([]registry.Participant{{
		Name: "p", Endpoints: map[string]string{"east": home.URL, "west": replica.URL}, Can: &registry.Capabilities{Apply: true, Settle: true, Tries: true},
	}})}
	f.fails = func(address string) bool { return strings.Contains(address, "typo") || !home.isConfirmed() }
	branch := txn.Branch{ID: "1", Confirm: home.URL + "/spend/" + confirm, Cancel: home.URL + "/spend/cancel", Payload: []byte("{}")}
	f.begin(txn.Prepare{Spec: txn.Spec{Mode: txn.ModeTCC, Branches: []txn.Branch{branch}}}, txn.Submit{Spec: txn.Spec{Mode: txn.ModeTCC}})
	return f, home
}

func TestPostWhileARegionIsOut(t *testing.T) {
	t.Run("an unchanged address needs only its home", func(t *testing.T) {
		f, _ := withoutHold(t, "confirm")
		f.end(Request{Action: Void}, false, txn.PhaseCommitting, "does not answer")
		f.end(Request{Action: Post}, true, txn.PhaseCommitted, "skipped the replicas in west")
	})
	t.Run("a silent home changes nothing", func(t *testing.T) {
		f, home := withoutHold(t, "confirm")
		home.Close()
		f.end(Request{Action: Post}, false, txn.PhaseCommitting, "nothing was changed")
	})
	t.Run("a refused hold does not stop the retries", func(t *testing.T) {
		f, home := withoutHold(t, "confirm")
		home.refusesHolds = true
		f.end(Request{Action: Post}, false, txn.PhaseCommitting, "remove the cause")
	})
	t.Run("a replicated branch gets a new address only in every region", func(t *testing.T) {
		f, home := withoutHold(t, "typo")
		f.end(Request{Action: Post}, false, txn.PhaseCommitting, "does not answer")
		f.isRegionOut = false // Its coordinators answer, but its database does not.
		f.end(Request{Action: Post}, false, txn.PhaseCommitting, "nothing was changed")
		if home.isConfirmed() {
			t.Error("the home has posted it")
		}
	})
	t.Run("an unregistered branch gets a new address", func(t *testing.T) {
		f := stuckSaga(t, "refund", "typo")
		f.isRegionOut = true
		f.end(Request{Action: Void}, false, txn.PhaseAborting, "--url")
		f.end(Request{Action: Post, Branches: []string{"2"}, URL: "revoke"}, true, txn.PhaseAborted, "has acknowledged")
	})
}

func ownedByEast() *slot.Map {
	var owners slot.Map
	for n := range owners {
		owners[n].Region, owners[n].Epoch = "east", 1
	}
	return &owners
}
