package planning

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/plans"
)

// planParts makes both regions answer with one part for each account.
func (f *fixture) planParts(accounts ...string) {
	var parts []plans.Part
	for i, account := range accounts {
		parts = append(parts, plans.Part{Account: account, Plan: fmt.Appendf(nil, `{"lockstep_part":%d}`, i+1)})
	}
	joined, err := plans.Join(parts)
	f.must(err)
	f.answers["east"], f.answers["west"] = plans.Answer{Plan: joined}, plans.Answer{Plan: joined}
}

func newSurvivingFixture(t *testing.T) *fixture {
	f := newFixture(t)
	for n := range f.owners {
		f.owners[n].Strict = true
	}
	return f
}

func TestEachPartBecomesABranchThatARepeatNeedNotHave(t *testing.T) {
	request := func(payload string) txn.Event {
		e := execute(payload).(txn.Execute)
		e.Spec.Branches = append(e.Spec.Branches, txn.Branch{ID: "last", Try: "http://x/t", Confirm: "http://x/c", Cancel: "http://x/a", After: []int{0}})
		return e
	}
	f := newSurvivingFixture(t)
	f.planParts("a", "b", "c")
	f.wantStored(request(`{"n":1}`), `{"lockstep_plan":{"lockstep_part":1},"n":1}`)
	stored := f.state.Branches
	if len(stored) != 4 || stored[0].Account != "a" || stored[3].Account != "c" || !slices.Equal(stored[1].After, []int{0, 2, 3}) {
		t.Fatalf("the branches are %+v", stored)
	}

	f.planParts("a", "c")
	f.must(f.send(request(`{ "n":1 }`)))
	f.answers["east"], f.answers["west"] = plans.Answer{Error: "down"}, plans.Answer{Error: "down"}
	f.must(f.send(request(`{ "n": 1 }`)))
	f.wantError(request(`{"n":2}`), true, "another body")

	other := newSurvivingFixture(t)
	other.planParts("a", "c")
	other.must(other.send(request(`{"n":1}`)))
	if id := other.state.Branches[2].ID; id != stored[3].ID {
		t.Errorf("account c has the ids %s and %s in two attempts", id, stored[3].ID)
	}
}

func TestPartsNeedAnExecuteThatSurvivesARegion(t *testing.T) {
	f := newFixture(t)
	f.planParts("a", "b")
	f.wantError(execute(`{}`), false, "--survive region")

	f = newSurvivingFixture(t)
	f.planParts("a", "b")
	f.wantError(txn.Prepare{At: 1, Spec: txn.Spec{Mode: txn.ModeTCC, Digest: "d", Branches: []txn.Branch{branchOf("p", `{}`)}}}, true, "send it with Execute")
	f.answers["east"] = plans.Answer{Plan: []byte(`{"lockstep_part":1}`)}
	f.wantError(execute(`{}`), false, "one part of an earlier attempt")

	routed := execute(`{}`).(txn.Execute)
	routed.Spec.Branches[0].Account = "a"
	f.planParts("a", "b")
	f.wantError(routed, true, "leave its account empty")
}

func TestNothingCompletesARebuiltCommitWithParts(t *testing.T) {
	f := newSurvivingFixture(t)
	f.planParts("a", "b")
	f.state = txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, Labels: map[string]string{txn.RestoredLabel: "true"}}
	f.wantError(execute(`{}`), false, "cannot supply the same rows")

	var held survivingEntry
	held.Payload = []byte(`{"lockstep_plan":{"lockstep_part":2}}`)
	if _, err := judgeRebuilt(&f.state, survivors{entries: []survivingEntry{held}}); err == nil {
		t.Error("an operator may commit one part")
	}
}
