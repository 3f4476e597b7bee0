package settlement

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// replicas is a replicated participant in east and west, the home. A payload is its effect. Holds of more than 100 are refused.
type replicas struct {
	engine.Invoker
	posted map[string]protocol.Effect // by region and branch
	down   string
	calls  []string
	// repairs counts the calls that ask whether the account already includes the posting.
	repairs int
}

func (r *replicas) Start(c *engine.Call, done func(engine.CallResult)) {
	key := strings.Split(c.URL, "/")[2] + " " + string(c.Branch)
	r.calls = append(r.calls, c.OpWord+" "+key)
	if c.Repair {
		r.repairs++
	}
	var e protocol.Effect
	if err := json.Unmarshal(c.Payload, &e); err != nil || c.OpWord == "hold" && e.Amount > 100 {
		done(engine.CallResult{Outcome: txn.Refused, Text: "insufficient funds"})
		return
	}
	if c.OpWord == "apply" {
		r.posted[key] = e
	}
	done(engine.CallResult{Outcome: txn.Done})
}

func (r *replicas) RoundTrip(req *http.Request) (*http.Response, error) {
	if strings.HasSuffix(req.URL.Path, "/hold") {
		return r.repeatHold(req)
	}
	var questions []struct {
		Branch  string
		Payload []byte
	}
	if err := json.NewDecoder(req.Body).Decode(&questions); err != nil || req.URL.Host == r.down {
		return nil, http.ErrServerClosed
	}
	var answers []map[string]any
	for _, q := range questions {
		answer := map[string]any{}
		if e, posted := r.posted[req.URL.Host+" "+q.Branch]; posted {
			answer = map[string]any{"ops": map[string]string{"confirm": "confirm"}, "books": map[string]any{"state": Posted, "entries": []protocol.Effect{e}}}
		} else if q.Payload != nil {
			answer = map[string]any{"known": true, "legs": []json.RawMessage{q.Payload}}
		}
		answers = append(answers, answer)
	}
	w := httptest.NewRecorder()
	err := json.NewEncoder(w).Encode(answers)
	return w.Result(), err
}

// repeatHold answers the hold of a posted branch.
func (r *replicas) repeatHold(req *http.Request) (*http.Response, error) {
	var e protocol.Effect
	err := json.NewDecoder(req.Body).Decode(&e)
	w := httptest.NewRecorder()
	if r.posted[req.URL.Host+" "+req.URL.Query().Get("branch_id")] != e {
		http.Error(w, `{"cause":"`+protocol.CausePlanConflict+`"}`, http.StatusBadRequest)
	}
	return w.Result(), err
}

func transferBranch(id txn.BranchID, payload string) txn.Branch {
	return txn.Branch{ID: id, Try: "lockstep://bank/x/try", Confirm: "lockstep://bank/x/confirm", Payload: []byte(payload)}
}

var (
	credit = transferBranch("credit", `{"account":"b","amount":7}`)
	debit  = transferBranch("debit", `{"account":"a","amount":7,"debit":true}`)
)

// withCreditInWest returns a settler for a transaction g of which only the credit is posted, and only in its home.
func withCreditInWest(owner *txn.State) (*Settler, *replicas) {
	r := &replicas{posted: map[string]protocol.Effect{"west credit": {Account: "b", Amount: 7}}}
	s := &Settler{Owners: &slot.Map{}, Regions: []string{"east", "west"}, HTTP: &http.Client{Transport: r}, Invoker: r,
		Table: registry.NewTable([]registry.Participant{{Name: "bank", Endpoints: map[string]string{"east": "http://east", "west": "http://west"},
			Can: &registry.Capabilities{Tries: true, Apply: true, Hold: true}}}),
		Do: func(context.Context, engine.Request) (engine.Reply, error) { return engine.Reply{State: *owner}, nil }}
	var bound string
	s.CheckCompletion = func(context.Context, *txn.State) error { return nil }
	s.BindCompletion = func(_ context.Context, _ txn.Gid, digest string) (bool, error) {
		bound = cmp.Or(bound, digest)
		return bound == digest, nil
	}
	s.Owners[slot.Of("g")] = slot.Owner{Region: "west", Epoch: 202}
	return s, r
}

func TestARepeatCompletesARebuiltCommit(t *testing.T) {
	t.Parallel()
	const home = "hold west debit, apply west debit"
	whole := []txn.Branch{credit, debit}
	for name, c := range map[string]struct {
		branches             []txn.Branch
		replay, lost         string
		down, calls, failure string
	}{
		"a repeat":                 {branches: whole, calls: home + ", apply east debit, apply east credit"},
		"a replica is down":        {branches: whole, down: "east", calls: home},
		"a replay needs it":        {branches: whole, down: "east", replay: "true", calls: home, failure: "in east"},
		"the original may return":  {branches: whole, lost: "east"},
		"a replay is the original": {branches: whole, lost: "east", replay: "true", calls: home + ", apply east debit, apply east credit"},
		"its region may be down":   {branches: whole, lost: "east", down: "east", replay: "true", calls: home},
		"a known branch is gone":   {branches: []txn.Branch{debit}, failure: "another body"},
		"another amount":           {branches: []txn.Branch{transferBranch("credit", `{"account":"b","amount":8}`), debit}, failure: "another body"},
		"an extra overdraft": {
			branches: []txn.Branch{credit, transferBranch("gift", `{"account":"c","amount":5}`), transferBranch("extra", `{"account":"a","amount":500,"debit":true}`)},
			calls:    "hold west extra", failure: "insufficient funds",
		},
	} {
		rebuilt := &txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitted, Branches: []txn.Branch{{ID: "credit", Confirm: "lockstep://bank" + txn.SettlePath}}}
		s, r := withCreditInWest(rebuilt)
		if r.down = c.down; c.lost != "" {
			s.Owners[slot.Of("g")].Lost = 101
		}
		err := s.Complete(t.Context(), rebuilt, &txn.Spec{Branches: c.branches, Labels: map[string]string{txn.ReplayLabel: c.replay}})
		if calls := strings.Join(r.calls, ", "); calls != c.calls || (err == nil) != (c.failure == "") || err != nil && !strings.Contains(err.Error(), c.failure) {
			t.Errorf("%s: calls %q, error %v", name, calls, err)
		}
	}
}

func TestOnlyOneCheckedRequestCompletesARebuiltCommit(t *testing.T) {
	t.Parallel()
	rebuilt := &txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitted, Branches: []txn.Branch{{ID: "credit", Confirm: "lockstep://bank" + txn.SettlePath}}}
	s, r := withCreditInWest(rebuilt)
	for _, c := range []struct {
		id       txn.BranchID
		check    error
		isPosted bool
	}{{"unbalanced", rebuilt.MismatchError(), false}, {"first", nil, true}, {"second", nil, false}} {
		s.CheckCompletion = func(context.Context, *txn.State) error { return c.check }
		err := s.Complete(t.Context(), rebuilt, &txn.Spec{Branches: []txn.Branch{credit, transferBranch(c.id, string(debit.Payload))}})
		if _, isPosted := r.posted["west "+string(c.id)]; isPosted != c.isPosted || (err == nil) != c.isPosted {
			t.Errorf("%s: calls %q, error %v", c.id, r.calls, err)
		}
	}
}

func TestALostCommitIsNotPostedBesideARepeatThatDiffers(t *testing.T) {
	t.Parallel()
	for name, branches := range map[string][]txn.Branch{"trimmed": nil, "partial": {credit}} {
		repeat := &txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitted, Branches: branches}
		s, r := withCreditInWest(repeat)
		s.CheckCompletion = func(context.Context, *txn.State) error { return repeat.MismatchError() }
		lost := &record.Tx{State: txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, Branches: []txn.Branch{credit, debit}}}
		if _, err := s.Settle(t.Context(), "g", lost, false); !errors.Is(err, ErrManual) || len(r.calls) > 0 {
			t.Errorf("%s: calls %q, error %v", name, r.calls, err)
		}
	}
}

func TestTheReplayOfAFinishedTransactionIsARepair(t *testing.T) {
	t.Parallel()
	finished := &txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitted, Digest: "d", Branches: []txn.Branch{credit, debit}}
	s, r := withCreditInWest(finished)
	err := s.Complete(t.Context(), finished, &txn.Spec{Branches: finished.Branches, Labels: map[string]string{txn.ReplayLabel: "true"}})
	if err != nil || len(r.calls) != 3 || r.repairs != 3 {
		t.Errorf("%d of the calls %q are repairs; error %v", r.repairs, r.calls, err)
	}
}

func TestASettlementByHandPostsTheReplicatedBranches(t *testing.T) {
	t.Parallel()
	owner := &txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseAborted, Branches: []txn.Branch{credit, debit, {ID: "foreign", Confirm: "http://dtm/confirm"}}}
	lost := &record.Tx{State: *owner}
	lost.State.Phase = txn.PhaseCommitted
	for posted, want := range map[bool]int{true: 4, false: 0} {
		s, r := withCreditInWest(owner)
		if !posted {
			clear(r.posted)
		}
		if _, err := s.PostReplicated(t.Context(), "g", lost); err != nil || len(r.posted) != want {
			t.Errorf("with a posted branch %v: %v, %v", posted, r.posted, err)
		}
	}
}

func TestNoSettlementPostsBesideABranchWithAnotherPlan(t *testing.T) {
	t.Parallel()
	for amount, want := range map[int]int{7: 4, 8: 1} {
		planned := transferBranch("credit", fmt.Sprintf(`{"lockstep_plan":{},"account":"b","amount":%d}`, amount))
		owner := &txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseAborting, Branches: []txn.Branch{debit, planned}}
		s, r := withCreditInWest(owner)
		if _, err := s.Settle(t.Context(), "g", nil, false); len(r.posted) != want || errors.Is(err, ErrManual) != (want == 1) {
			t.Errorf("a record with %d: %v, %v", amount, r.posted, err)
		}
		if _, err := s.PostReplicated(t.Context(), "g", nil); len(r.posted) != want || err != nil {
			t.Errorf("by hand, a record with %d: %v, %v", amount, r.posted, err)
		}
	}
}

func TestAnOperatorsCommitPostsNoUncheckedRecordThatIsUnbalanced(t *testing.T) {
	t.Parallel()
	rebuilt := &txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitted, Branches: []txn.Branch{{ID: "credit", Confirm: "lockstep://bank" + txn.SettlePath}}}
	s, _ := withCreditInWest(rebuilt)
	s.CheckCompletion = func(context.Context, *txn.State) error { return &txn.Error{Code: txn.CodeMismatch, Text: "unbalanced"} }
	for phase, needsOperator := range map[txn.Phase]bool{txn.PhaseCommitted: false, txn.PhaseRunning: true, txn.PhaseAborted: true} {
		_, err := s.Merge(t.Context(), rebuilt, &txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: phase, Branches: []txn.Branch{credit, debit}})
		if errors.Is(err, ErrManual) != needsOperator {
			t.Errorf("the failed region has it %s: %v", phase, err)
		}
	}
}
