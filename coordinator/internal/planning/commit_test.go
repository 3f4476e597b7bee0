package planning

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/protocol"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// replicatedFixture has the replicated participant r. Its home has the reports in holds, and no hold for any other branch.
type replicatedFixture struct {
	*fixture
	mu       sync.Mutex
	holds    map[string]protocol.HoldReport
	isOlder  bool
	requests int
	// posted has the ids of the branches that a failed region has posted.
	posted []string
	// arriving names a branch whose hold arrives with its slot, just after the home has said that it lacks the slot.
	arriving string
}

func newReplicatedFixture(t *testing.T) *replicatedFixture {
	f := &replicatedFixture{fixture: &fixture{t: t, state: txn.State{Gid: "g"}}, holds: map[string]protocol.HoldReport{}}
	for n := range f.owners {
		f.owners[n] = slot.Owner{Region: "west", Epoch: 1}
	}
	home := httptest.NewServer(http.HandlerFunc(f.serve))
	t.Cleanup(home.Close)
	table := registry.NewTable([]registry.Participant{{Name: "r", Endpoints: map[string]string{"west": home.URL}, Can: &registry.Capabilities{Apply: true, Settle: true}}})
	f.planner = &Planner{Region: "east", Owners: func() *slot.Map { return new(f.owners) }, Participants: func() *registry.Table { return table },
		HTTP: http.DefaultClient, Log: slog.New(slog.DiscardHandler),
		IsReplicated: func(_ context.Context, endpoint string) (bool, error) { return endpoint == "http://alias", nil }}
	return f
}

func (f *replicatedFixture) serve(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.requests++
	var answer any
	var err error
	switch {
	case r.URL.Path == protocol.Inspect:
		var found []protocol.Inspected
		err = json.NewDecoder(r.Body).Decode(&found)
		for i := range found {
			if _, isHeld := f.holds[found[i].Branch]; isHeld {
				found[i].Ops = map[string]string{"try": "try"}
			}
		}
		answer = found
	case r.URL.Path == protocol.State && f.arriving != "":
		answer = []map[string]any{{"slot": slot.Of("g"), "here": false}}
		f.holds[f.arriving], f.arriving = held(""), ""
	case r.URL.Path == protocol.Fence:
	case r.URL.Path == "/spend/hold":
		w.WriteHeader(http.StatusConflict)
		answer = "insufficient funds"
	case r.URL.Path == "/earn/hold":
		f.holds[r.URL.Query().Get("branch_id")] = held("")
	case f.isOlder:
		w.WriteHeader(http.StatusNotFound)
	default:
		var query protocol.CommitQuery
		reports := protocol.CommitAnswer{Posted: f.posted, AnyPosted: len(f.posted) > 0}
		err = json.NewDecoder(r.Body).Decode(&query)
		for _, b := range query.Branches {
			report, isKnown := f.holds[b.ID]
			if !isKnown {
				report = protocol.HoldReport{Verdict: protocol.HoldMissing, Detail: "no hold"}
			}
			if report.Verdict == protocol.HoldUnknown { // The account arrives.
				f.holds[b.ID] = held("")
			}
			reports.Branches = append(reports.Branches, report)
		}
		for id := range f.holds {
			reports.Held = append(reports.Held, id)
		}
		answer = reports
	}
	if err := errors.Join(err, json.NewEncoder(w).Encode(answer)); err != nil {
		f.t.Error(err)
	}
}

func held(amount string) protocol.HoldReport {
	if amount == "" {
		return protocol.HoldReport{Verdict: protocol.HoldMatches}
	}
	return protocol.HoldReport{Verdict: protocol.HoldMatches, Changes: `[{"name":"points","amount":` + amount + `}]`}
}

func branchAt(id, base string) txn.Branch {
	return txn.Branch{ID: txn.BranchID(id), Confirm: base + "/confirm", Cancel: base + "/cancel", Payload: []byte("{}")}
}

// store makes a transaction without any check, as an older coordinator does.
func (f *replicatedFixture) store(branches ...txn.Branch) {
	f.state = txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhasePrepared, Epoch: 1, Branches: branches}
}

var commitEvent = txn.Submit{At: 1, Epoch: 1, Spec: txn.Spec{Mode: txn.ModeTCC}}

func TestACommitNeedsAMatchingHoldForEachBranch(t *testing.T) {
	type holds = map[string]protocol.HoldReport
	debit, credit := branchAt("debit", "lockstep://r/spend"), branchAt("credit", "lockstep://r/earn")
	versioned := func(b txn.Branch, version string) txn.Branch {
		b.Payload = []byte(`{"lockstep_plan":{"lockstep_version":{"application":"` + version + `"},"account":"a"}}`)
		return b
	}
	swapped := debit
	swapped.Confirm, swapped.Cancel = debit.Cancel, debit.Confirm
	both, posted := holds{"debit": held("-30"), "credit": held("30")}, protocol.HoldReport{Verdict: protocol.HoldPosted}
	for name, c := range map[string]struct {
		branches        []txn.Branch
		holds           holds
		isOlder, forced bool
		reason          string
	}{
		"both are held":             {holds: both},
		"an account is moving":      {holds: holds{"debit": {Verdict: protocol.HoldUnknown}, "credit": held("")}},
		"an older participant":      {holds: both, isOlder: true},
		"a repeat of a lost commit": {holds: holds{"debit": posted, "credit": held("")}, forced: true},
		"one version":               {holds: both, branches: []txn.Branch{versioned(debit, "1"), versioned(credit, "1")}},
		"a plain participant":       {holds: holds{}, branches: []txn.Branch{branchAt("1", "http://plain/b")}},
		"a refused try":             {holds: holds{"credit": held("30")}, reason: `branch "debit" cannot be confirmed: no hold`},
		"at an older participant":   {holds: holds{"credit": held("")}, isOlder: true, reason: `branch "debit" cannot be confirmed`},
		"a reused gid":              {holds: holds{"debit": posted, "credit": held("")}, reason: "an earlier transaction with this gid"},
		"an unregistered branch":    {holds: holds{"debit": held(""), "credit": held("")}, branches: []txn.Branch{credit}, reason: `branch "debit" cannot be confirmed: it was tried, but never registered`},
		"unbalanced":                {holds: holds{"debit": held("-30"), "credit": held("35")}, reason: "unbalanced"},
		"two versions":              {holds: both, branches: []txn.Branch{versioned(debit, "1"), versioned(credit, "2")}, reason: `application versions "1" and "2"`},
		"swapped addresses":         {holds: both, branches: []txn.Branch{swapped, credit}, reason: "its confirm URL must be"},
		"another host name":         {holds: both, branches: []txn.Branch{branchAt("debit", "http://alias/spend"), credit}, reason: "would not be replicated"},
	} {
		f := newReplicatedFixture(t)
		f.holds, f.isOlder = c.holds, c.isOlder
		if f.store(c.branches...); c.branches == nil {
			f.store(debit, credit)
		}
		if c.forced {
			f.owners[slot.Of("g")].Seal = &slot.Seal{Forced: true}
		}
		err := f.send(commitEvent)
		refusal, isRefusal := errors.AsType[*txn.Error](err)
		switch {
		case c.reason == "" && (err != nil || f.state.Phase != txn.PhaseCommitting):
			t.Errorf("%s: it is %s: %v", name, f.state.Phase, err)
		case c.reason != "" && (!isRefusal || !strings.Contains(refusal.Text, c.reason) || f.state.Phase != txn.PhaseAborting || f.state.Reason != refusal.Reason):
			t.Errorf("%s: it is %s: %v, want %q", name, f.state.Phase, err, c.reason)
		}
	}
}

func TestACommitWaitsForATryThatIsMovingToAnOlderParticipant(t *testing.T) {
	f := newReplicatedFixture(t)
	f.isOlder, f.arriving = true, "debit"
	f.store(branchAt("debit", "lockstep://r/spend"))
	if err := f.send(commitEvent); err != nil || f.state.Phase != txn.PhaseCommitting {
		t.Errorf("it is %s: %v", f.state.Phase, err)
	}
}

func TestADeposedHomeAbortsNoCommit(t *testing.T) {
	f := newReplicatedFixture(t)
	f.store(branchAt("debit", "lockstep://r/spend"))
	f.planner.ConfirmOwners = func(context.Context, *slot.Map, ...int) error {
		f.mu.Lock()
		defer f.mu.Unlock()
		f.holds["debit"] = held("") // The next check reaches the new home.
		return errors.New("the slot has moved")
	}
	if err := f.send(commitEvent); err != nil || f.state.Phase != txn.PhaseCommitting {
		t.Errorf("it is %s: %v", f.state.Phase, err)
	}
}

func TestABranchThatIsRegisteredDuringACommitIsCheckedToo(t *testing.T) {
	f := newReplicatedFixture(t)
	f.store()
	f.before = func(txn.Event) {
		f.before, f.state.Branches = nil, []txn.Branch{branchAt("late", "lockstep://r/earn")}
	}
	f.wantError(commitEvent, true, `branch "late" cannot be confirmed`)
}

func TestACommitThatWasDecidedDuringItsCheckStands(t *testing.T) {
	f := newReplicatedFixture(t)
	f.store(branchAt("1", "lockstep://r/earn"))
	f.before = func(txn.Event) { f.state.Phase = txn.PhaseCommitting }
	if err := f.send(commitEvent); err != nil || f.state.Phase != txn.PhaseCommitting {
		t.Errorf("it is %s: %v", f.state.Phase, err)
	}
}

func TestWrongAddressesAreRefusedWithoutARequestToTheParticipant(t *testing.T) {
	const base = "lockstep://r/earn"
	for want, change := range map[string]func(*txn.Branch){
		"":                        func(*txn.Branch) {},
		"its try URL must be":     func(b *txn.Branch) { b.Try = "" },
		"its confirm URL must be": func(b *txn.Branch) { b.Confirm = base + "/comfirm" },
		"its cancel URL must be":  func(b *txn.Branch) { b.Confirm = "lockstep://r/spend/confirm" },
		"different accounts":      func(b *txn.Branch) { b.Try += "?account=ann" },
		"belongs to a TCC branch": func(b *txn.Branch) { b.Message, b.Try, b.Cancel = true, "", "" },
		"would not be replicated": func(b *txn.Branch) { *b = branchAt("1", "http://alias/earn") },
	} {
		f, b := newReplicatedFixture(t), branchAt("1", base)
		b.Try = base + "/try"
		change(&b)
		request := txn.Execute{At: 1, Epoch: 1, Spec: txn.Spec{Mode: txn.ModeTCC, Digest: "d", Branches: []txn.Branch{b}}}
		if want != "" {
			f.wantError(request, true, want)
			f.planner.SkipCommitChecks = true
		}
		if err := f.send(request); err != nil || f.requests > 0 {
			t.Errorf("%q: %v, after %d requests", want, err, f.requests)
		}
		f.planner.SkipCommitChecks = false
		if err := f.send(request); err != nil {
			t.Errorf("%q: the repeat of a stored request: %v", want, err)
		}
	}
}

func TestAClientCannotRegisterABranchOfAnUnknownParticipant(t *testing.T) {
	f := newReplicatedFixture(t)
	f.store()
	f.wantError(txn.Register{At: 1, Epoch: 1, Branch: branchAt("1", "lockstep://typo/earn")}, false, `"typo", which is not registered (registered: r)`)
}

func TestAnExecuteCannotSkipTheTryOfAnUnknownParticipant(t *testing.T) {
	request := txn.Execute{At: 1, Epoch: 1, Spec: txn.Spec{Mode: txn.ModeTCC, Digest: "d", Branches: []txn.Branch{branchAt("1", "lockstep://typo/earn")}}}
	newReplicatedFixture(t).wantError(request, false, `"typo", which is not registered`)
}

func TestASilentHostStopsACommitAlsoIfOneAddressIsMisspelled(t *testing.T) {
	f, b := newReplicatedFixture(t), branchAt("1", "http://silent/earn")
	f.planner.IsReplicated = func(context.Context, string) (bool, error) { return false, errors.New("connection refused") }
	b.Cancel += "l"
	f.store(b)
	if _, err := f.planner.checkCommit(t.Context(), f.planner.Participants(), &f.state); err == nil {
		t.Error("the commit has passed its check")
	}
}

func TestAnAliasIsLookedForBelowTheRegisteredPaths(t *testing.T) {
	table := registry.NewTable([]registry.Participant{{Name: "r", Placement: registry.Replicated, Endpoints: map[string]string{"east": "http://10.0.0.1/bank/"}}})
	for address, want := range map[string][]string{
		"http://host/bank/spend/confirm": {"http://host", "http://host/bank"},
		"https://host/orders/7/confirm":  {"https://host"},
		"host:9000/spend/Confirm":        {"host:9000"},
		"host:9000/busi.Busi/TransIn":    nil,
	} {
		if got := possibleEndpoints(table, address); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", address, got, want)
		}
	}
}

func TestARepeatOfAPartlyPostedCommitIsNotAborted(t *testing.T) {
	s := &txn.State{Branches: []txn.Branch{{ID: "debit"}, {ID: "credit"}}}
	h := &home{participant: &registry.Participant{Name: "r"}, branches: []int{0, 1}}
	h.answer.Branches = []protocol.HoldReport{{Verdict: protocol.HoldPosted}, {Verdict: protocol.HoldMissing}}
	err := judgeHolds(s, []*home{h}, true)
	if _, mustAbort := errors.AsType[unconfirmableError](err); err == nil || mustAbort {
		t.Errorf("got %v", err)
	}
}

func TestAnUnregisteredDebitIsFoundInAnotherRegion(t *testing.T) {
	f, east := newReplicatedFixture(t), newReplicatedFixture(t)
	endpoint := func(f *replicatedFixture) string { return f.planner.Participants().Named("r").Endpoints["west"] }
	table := registry.NewTable([]registry.Participant{{Name: "r", Placement: registry.Replicated, Endpoints: map[string]string{"west": endpoint(f), "east": endpoint(east)}}})
	f.planner.Participants = func() *registry.Table { return table }
	f.owners[slot.Of("g")+1].Region = "east"
	f.holds["credit"], east.holds["debit"] = held(""), held("")
	f.store(branchAt("credit", "lockstep://r/earn"))
	f.wantError(commitEvent, true, `branch "debit" cannot be confirmed: it was tried, but never registered`)

	var log strings.Builder
	f.planner.Log = slog.New(slog.NewTextHandler(&log, nil))
	down := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusServiceUnavailable) }))
	defer down.Close()
	table.Named("r").Endpoints["east"] = down.URL
	f.store(branchAt("credit", "lockstep://r/earn"))
	if _, err := f.planner.checkOpen(t.Context(), &f.state); err != nil || !strings.Contains(log.String(), "declare a conserved quantity") {
		t.Errorf("without that region's answer, the commit got %v, and the log has %q", err, log.String())
	}
}
