package settlement

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// participant has one barrier row for each branch, and does not describe its payloads. The chaos suite covers real replicas.
type participant struct {
	engine.Invoker
	mu        sync.Mutex
	lastOp    map[string]string
	calls     []string
	forgetful bool // acknowledges calls without storing them
}

func (p *participant) record(op, branch string) {
	if p.calls = append(p.calls, op+" "+branch); !p.forgetful {
		p.lastOp[branch] = op
	}
}

func (p *participant) Start(c *engine.Call, done func(engine.CallResult)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.record(c.OpWord, string(c.Branch))
	done(engine.CallResult{Outcome: txn.Done})
}

func (p *participant) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	keys := make([]struct{ Branch string }, 1)
	err := errors.New("not served")
	switch r.URL.Path {
	case "/lockstep/inspect":
		err = json.NewDecoder(r.Body).Decode(&keys)
		var answers []any
		for _, key := range keys {
			op := p.lastOp[key.Branch]
			answers = append(answers, map[string]any{"ops": map[string]string{op: op}})
		}
		err = errors.Join(err, json.NewEncoder(w).Encode(answers))
	case "/lockstep/reopen":
		err = errors.Join(json.NewDecoder(r.Body).Decode(&keys[0]), json.NewEncoder(w).Encode(struct{}{}))
		p.record("reopen", keys[0].Branch)
	}
	if err != nil {
		http.Error(w, err.Error(), http.StatusNotFound)
	}
}

func TestSettleAnAbortedTransactionAtASharedParticipant(t *testing.T) {
	t.Parallel()
	const redo = "reopen b, try b, confirm b, action m"
	for name, c := range map[string]struct {
		mode                                txn.Mode
		a, b                                string
		dryRun, noRecord, dtmSDK, forgetful bool
		isAltered                           bool
		calls, failure                      string
	}{
		"TCC":                   {mode: txn.ModeTCC, a: "confirm", b: "cancel", calls: redo},
		"saga":                  {mode: txn.ModeSaga, a: "compensate", b: "compensate", calls: "reopen a, reopen b, action a, action b, action m"},
		"a repeat":              {mode: txn.ModeTCC, a: "confirm", b: "confirm", calls: "action m"},
		"a dry run":             {mode: txn.ModeTCC, a: "confirm", b: "cancel", dryRun: true},
		"the record is gone":    {mode: txn.ModeTCC, a: "confirm", b: "cancel", noRecord: true, calls: redo},
		"an altered repeat":     {mode: txn.ModeTCC, a: "confirm", b: "cancel", noRecord: true, isAltered: true, failure: "altered repeat"},
		"an ordinary abort":     {mode: txn.ModeTCC, a: "cancel", b: "cancel", noRecord: true, failure: "no record or confirmed branch"},
		"DTM's SDK":             {mode: txn.ModeTCC, dtmSDK: true, failure: "/lockstep/inspect"},
		"XA":                    {mode: txn.ModeXA, failure: ErrManual.Error()},
		"a posting is not kept": {mode: txn.ModeTCC, a: "confirm", b: "cancel", forgetful: true, calls: "reopen b, try b, confirm b", failure: "still cancelled"},
	} {
		p := &participant{lastOp: map[string]string{"a": c.a, "b": c.b}, forgetful: c.forgetful}
		server := httptest.NewServer(p)
		owner := txn.State{Gid: "g", Mode: c.mode, Phase: txn.PhaseAborted, DecidedAt: 1, Branches: []txn.Branch{{ID: "m", Message: true, Confirm: "lockstep://seats/mail"}}}
		for _, id := range []txn.BranchID{"a", "b"} {
			owner.Branches = append(owner.Branches, txn.Branch{ID: id, Try: "lockstep://seats/book/try", Confirm: "lockstep://seats/book/confirm"})
		}
		if c.isAltered {
			owner.Labels = map[string]string{txn.ProvenLabel: "true"}
		}
		lost := &record.Tx{State: owner}
		if lost.State.Phase = txn.PhaseCommitting; c.noRecord {
			lost = nil
		}
		s := &Settler{Owners: &slot.Map{}, Regions: []string{"east", "west"}, HTTP: server.Client(), Invoker: p,
			Table: registry.NewTable([]registry.Participant{{Name: "seats", Endpoints: map[string]string{"west": server.URL}, Can: &registry.Capabilities{Tries: !c.dtmSDK}}}),
			Do:    func(context.Context, engine.Request) (engine.Reply, error) { return engine.Reply{State: owner}, nil }}
		s.Owners[slot.Of("g")] = slot.Owner{Region: "west", Epoch: 202}
		result, err := s.Settle(t.Context(), "g", lost, c.dryRun)
		server.Close()
		if calls := strings.Join(p.calls, ", "); calls != c.calls || (err == nil) != (c.failure == "") || err != nil && !strings.Contains(err.Error(), c.failure) {
			t.Errorf("%s: calls %q, error %v", name, calls, err)
		}
		if c.dryRun || c.failure != "" {
			if result.Overrule != nil {
				t.Errorf("%s: the abort is overruled", name)
			}
		} else if tx, err := record.Decode(result.Overrule); err != nil || tx.State.Phase != txn.PhaseCommitted {
			t.Errorf("%s: the committed record is %v, %v", name, tx, err)
		}
	}
}

// distant answers each request after a delay.
type distant struct {
	http.Handler
	delay time.Duration
}

func (d distant) RoundTrip(r *http.Request) (*http.Response, error) {
	time.Sleep(d.delay)
	w := httptest.NewRecorder()
	d.ServeHTTP(w, r)
	return w.Result(), nil
}

func TestInspectionsTakeThreeRoundTripsForAnyNumberOfRegions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &participant{lastOp: map[string]string{}}
		owner := txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitted}
		for _, id := range "abcdefghij" {
			p.lastOp[string(id)] = "confirm"
			owner.Branches = append(owner.Branches, txn.Branch{ID: txn.BranchID(id), Try: "lockstep://seats/book/try", Confirm: "lockstep://seats/book/confirm"})
		}
		seats := registry.Participant{Name: "seats", Placement: registry.Replicated, Can: &registry.Capabilities{Tries: true},
			Endpoints: map[string]string{"east": "http://east", "west": "http://west", "north": "http://north"}}
		s := &Settler{Owners: &slot.Map{}, Regions: []string{"east", "west", "north"}, HTTP: &http.Client{Transport: distant{p, time.Second}}, Invoker: p,
			Table: registry.NewTable([]registry.Participant{seats}),
			Do:    func(context.Context, engine.Request) (engine.Reply, error) { return engine.Reply{State: owner}, nil }}
		s.Owners[slot.Of("g")] = slot.Owner{Region: "west", Epoch: 202}
		began := time.Now()
		result, err := s.Settle(t.Context(), "g", nil, false)
		if trips := time.Since(began) / time.Second; err != nil || len(result.Postings) != 30 || trips > 3 {
			t.Errorf("%d postings after %d round trips, error %v", len(result.Postings), trips, err)
		}
	})
}

func TestARebuiltCommitGetsItsUnknownBranchesConfirmed(t *testing.T) {
	for name, c := range map[string]struct {
		original, owner txn.Phase
		address, calls  string
		manual          int
	}{
		"both committed":       {txn.PhaseCommitting, txn.PhaseCommitted, txn.SettlePath, "confirm pinned, confirm unregistered", 1},
		"an operator's commit": {txn.PhasePrepared, txn.PhaseCommitted, txn.SettlePath, "try pinned, confirm pinned", 2},
		"the owner aborted":    {txn.PhaseCommitting, txn.PhaseAborted, txn.SettlePath, "", 0},
		"a client's repeat":    {txn.PhaseCommitting, txn.PhaseCommitted, "/confirm", "", 0},
		"a restored commit":    {txn.PhaseCommitting, txn.PhaseCommitted, "/restored/confirm", "confirm pinned, confirm unregistered", 1},
	} {
		p := &participant{lastOp: map[string]string{}}
		s := &Settler{Owners: &slot.Map{}, Invoker: p,
			Table: registry.NewTable([]registry.Participant{{Name: "seats", Can: &registry.Capabilities{Tries: true}},
				{Name: "credits", Can: &registry.Capabilities{Apply: true}}, {Name: "rooms", Can: &registry.Capabilities{Movable: true}}}),
			Do: func(context.Context, engine.Request) (engine.Reply, error) {
				owner := txn.State{Phase: c.owner, Branches: []txn.Branch{{ID: "known", Confirm: "lockstep://seats" + c.address}}}
				if strings.HasPrefix(c.address, "/restored") {
					owner.Labels = map[string]string{txn.RestoredLabel: "true"}
				}
				return engine.Reply{State: owner}, nil
			}}
		manual, err := s.ConfirmUnknown(t.Context(), &txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: c.original, Branches: []txn.Branch{
			{ID: "known", Confirm: "lockstep://seats/book/confirm"},
			{ID: "pinned", Confirm: "lockstep://seats/book/confirm"},
			{ID: "done", Confirm: "lockstep://seats/book/confirm", Two: txn.OpState{Status: txn.OpDone}},
			{ID: "replicated", Confirm: "lockstep://credits/spend/confirm"},
			{ID: "movable", Confirm: "lockstep://rooms/book/confirm"},
			{ID: "message", Confirm: "lockstep://seats/mail", Message: true},
			{ID: "unregistered", Confirm: "http://hotel/confirm"},
		}})
		if got := strings.Join(p.calls, ", "); got != c.calls || len(manual) != c.manual || err != nil {
			t.Errorf("%s: calls %q, manual %v, error %v", name, got, manual, err)
		}
	}
}
