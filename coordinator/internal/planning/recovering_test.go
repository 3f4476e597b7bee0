package planning

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestATryCountsOnlyIfNoPostedBranchContradictsIt(t *testing.T) {
	same := protocol.CommitAnswer{AnyPosted: true, Posted: []string{"01"}}
	for name, c := range map[string]struct {
		answer    protocol.CommitAnswer
		silence   error
		got, want txn.Outcome
		rejected  bool
	}{
		"a new gid":                {got: txn.Done, want: txn.Done},
		"its refusal":              {got: txn.Refused, want: txn.Refused},
		"an identical repeat":      {answer: same, got: txn.Done, want: txn.Done},
		"a refusal after a commit": {answer: same, got: txn.Refused, want: txn.Unknown, rejected: true},
		"a missing branch":         {answer: protocol.CommitAnswer{Posted: []string{"02"}}, got: txn.Done, want: txn.Unknown, rejected: true},
		"an altered branch":        {answer: protocol.CommitAnswer{Posted: same.Posted, Differing: same.Posted}, got: txn.Done, want: txn.Unknown, rejected: true},
		"a silent database":        {silence: errors.New("timeout"), got: txn.Done, want: txn.Unknown},
	} {
		found := comparison{{participant: &registry.Participant{}, answer: c.answer}}
		result := judgeTry(engine.CallResult{Call: &engine.Call{}, Outcome: c.got}, &txn.State{Branches: []txn.Branch{{ID: "01"}}}, found, c.silence)
		if result.Outcome != c.want || result.Rejected != c.rejected {
			t.Errorf("%s: %+v", name, result)
		}
	}
}

func TestACommitThatMayLackBranchesWaitsIfThatIsSet(t *testing.T) {
	for _, c := range []struct {
		change  string
		lost    slot.Epoch
		commits bool
	}{{"", 1, false}, {"0", 1, true}, {"", 0, true}} {
		f := newReplicatedFixture(t)
		f.planner.WaitForLostBranches, f.owners[slot.Of("g")].Lost, f.holds["01"] = true, c.lost, held(c.change)
		f.store(branchAt("01", "lockstep://r/earn"))
		if err := f.send(commitEvent); f.state.Phase.Decided() != c.commits || hasCode(err, txn.CodeInDoubt) == c.commits {
			t.Errorf("%+v: it is %s: %v", c, f.state.Phase, err)
		}
	}
}

func TestAnOperatorCanEndAProvenRepeatInExactlyOneWay(t *testing.T) {
	for credit, mustCommit := range map[string]bool{"30": true, "40": false} {
		for _, commit := range []bool{true, false} {
			f := newReplicatedFixture(t)
			f.holds["01"], f.holds["02"] = held("-30"), held(credit)
			f.store(branchAt("01", "lockstep://r/spend"), branchAt("02", "lockstep://r/earn"))
			f.state.InDoubt, f.state.Reason, f.state.Labels = true, "timeout", map[string]string{txn.ProvenLabel: "true"}
			err := f.send(txn.Resolve{Commit: commit, Reason: "ticket", ByOperator: true})
			if isAllowed := commit == mustCommit; f.state.Phase.Decided() != isAllowed || (err == nil) != isAllowed {
				t.Errorf("a credit of %s, commit=%t: it is %s: %v", credit, commit, f.state.Phase, err)
			}
		}
	}
}

func TestAPostedBranchCannotMoveToAnotherDatabase(t *testing.T) {
	posted := protocol.CommitAnswer{Posted: []string{"01"}}
	for sharesBarrier, answer := range map[bool]protocol.CommitAnswer{true: posted, false: {}} {
		found := comparison{
			{participant: &registry.Participant{}, answer: posted},
			{participant: &registry.Participant{}, answer: answer, query: protocol.CommitQuery{Branches: []protocol.QueriedBranch{{ID: "01"}}}},
		}
		if err := found.alteration(&txn.State{Branches: []txn.Branch{{ID: "01"}}}); (err == nil) != sharesBarrier {
			t.Errorf("with a shared barrier %t: %v", sharesBarrier, err)
		}
	}
}

func TestAFailedRegionThatStillHasHomesIsAsked(t *testing.T) {
	for _, c := range []struct{ isDown, waits, passes bool }{{}, {isDown: true, passes: true}, {isDown: true, waits: true}} {
		f, failed := newReplicatedFixture(t), newReplicatedFixture(t)
		failed.posted = []string{"02"}
		east := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if c.isDown {
				w.WriteHeader(http.StatusServiceUnavailable)
				return
			}
			failed.serve(w, r)
		}))
		t.Cleanup(east.Close)
		f.planner.Participants().Named("r").Endpoints["east"] = east.URL
		f.owners[slot.Of("g")].Lost, f.owners[slot.Of("stayed")].Region, f.planner.WaitForLostBranches = 1, "east", c.waits
		f.store(branchAt("01", "lockstep://r/earn"))
		var log strings.Builder
		f.planner.Log = slog.New(slog.NewTextHandler(&log, nil))
		if err := f.planner.checkRecoveringCommit(t.Context(), &f.state, true); (err == nil) != c.passes {
			t.Errorf("%+v: %v", c, err)
		}
		if strings.Contains(log.String(), "--wait-for-lost-branches") != c.passes {
			t.Errorf("%+v: the log has %q", c, log.String())
		}
	}
}

func TestAnAlteredExecuteLeavesTheGidToTheOriginal(t *testing.T) {
	f := newReplicatedFixture(t)
	send := func(id string) error {
		b := branchAt(id, "lockstep://r/earn")
		b.Try = "lockstep://r/earn/try"
		return f.send(txn.Execute{At: 1, Epoch: 1, Spec: txn.Spec{Mode: txn.ModeTCC, Digest: id, Branches: []txn.Branch{b}}})
	}
	if err := send("01"); err != nil || f.requests != 0 {
		t.Fatalf("without a failover, it made %d requests; error: %v", f.requests, err)
	}
	f.state, f.posted, f.owners[slot.Of("g")].Lost = txn.State{Gid: "g"}, []string{"01"}, 1
	if err := send("03"); !hasCode(err, txn.CodeInDoubt) {
		t.Errorf("the altered request got %v", err)
	}
	if err := send("01"); err != nil {
		t.Errorf("the original got %v", err)
	}
}

func TestTheAbortOfAnAlteredRepeatListsTheOriginal(t *testing.T) {
	f, isListed := newReplicatedFixture(t), false
	f.planner.ListPartlyPosted = func(context.Context, txn.Gid, error) error { isListed = true; return nil }
	f.store(branchAt("03", "lockstep://r/earn"))
	f.posted, f.state.InDoubt, f.state.Reason = []string{"01"}, true, "timeout"
	if isAltered, err := f.planner.IsAlteredRepeat(t.Context(), &f.state); err != nil || !isAltered {
		t.Fatalf("altered: %t; error: %v", isAltered, err)
	}
	if _, err := f.do(t.Context(), engine.Request{Event: txn.Resolve{Reason: "timeout", OnlyProof: true}}); err != nil || !f.state.IsProven() {
		t.Fatalf("it is %s and not proven; error: %v", f.state.Phase, err)
	}
	if err := f.send(txn.Resolve{Reason: "ticket", ByOperator: true}); err != nil || !isListed {
		t.Errorf("listed: %t; error: %v", isListed, err)
	}
}

func TestCoverRecreatesHoldsAndNamesTheRest(t *testing.T) {
	f := newReplicatedFixture(t)
	f.store(branchAt("debit", "lockstep://r/spend"), branchAt("credit", "lockstep://r/earn"))
	if gaps, err := f.planner.Cover(t.Context(), &f.state, true); err != nil || len(gaps) != 2 || len(f.holds) != 0 {
		t.Errorf("a dry run: %q; error: %v", gaps, err)
	}
	if gaps, err := f.planner.Cover(t.Context(), &f.state, false); err != nil || len(gaps) != 1 || !strings.Contains(gaps[0], `"debit"`) || !strings.Contains(gaps[0], "insufficient funds") {
		t.Errorf("got %q; error: %v", gaps, err)
	}
	f.store(txn.Branch{ID: "debit", Confirm: "lockstep://r" + txn.SettlePath})
	if gaps, err := f.planner.Cover(t.Context(), &f.state, false); err != nil || len(gaps) != 1 || !strings.Contains(gaps[0], "no payloads") {
		t.Errorf("a rebuilt transaction: %q; error: %v", gaps, err)
	}
}

func TestCoverDoesNotTrustATryRowAlone(t *testing.T) {
	f := newReplicatedFixture(t)
	f.planner.Participants().Named("r").Can.Hold, f.isOlder, f.holds["debit"] = true, true, held("")
	f.store(branchAt("debit", "lockstep://r/spend"))
	if gaps, err := f.planner.Cover(t.Context(), &f.state, false); err != nil || len(gaps) != 1 || !strings.Contains(gaps[0], "insufficient funds") {
		t.Errorf("got %q; error: %v", gaps, err)
	}
}
