package txn

import "testing"

func TestAnOperatorCannotCommitAnUnbalancedExecute(t *testing.T) {
	tried := func(id BranchID, amount string) Event {
		r := Reply{At: t0, Epoch: 1, Branch: id, Op: OpTry, Attempt: 1, Outcome: Done, Recovering: true}
		r.Report.Changes = `[{"name":"money","amount":` + amount + `}]`
		return r
	}
	commit := Resolve{At: t0, Epoch: 1, Commit: true, ByOperator: true, Reason: "ticket"}
	unbalanced := mustStep(gidState("g"), twoBranchPayment(Options{}), tried("pay", "-1"), tried("receive", "500"))
	if after, _, err := Step(unbalanced, commit); !unbalanced.InDoubt || err == nil {
		t.Errorf("in doubt: %v; the commit leaves it %s", unbalanced.InDoubt, after.Phase)
	}
	unanswered := mustStep(gidState("g"), twoBranchPayment(Options{}), tried("pay", "-1"), Abort{At: t0, Epoch: 1, Recovering: true})
	if _, _, err := Step(unanswered, commit); err != nil {
		t.Errorf("a branch without a report has stopped the commit: %v", err)
	}
}

func TestAConfirmedBranchCommitsNoRepeatThatMayHaveOtherBranches(t *testing.T) {
	reply := func(id BranchID, outcome Outcome, changes string) Event {
		r := Reply{At: t0, Epoch: 1, Branch: id, Op: OpTry, Attempt: 1, Outcome: outcome, Recovering: true, Promoted: true}
		r.Report.Changes = changes
		return r
	}
	const credit = `[{"name":"money","amount":5}]`
	execute, begin := twoBranchPayment(Options{}), Prepare{At: t0, Epoch: 1, Spec: Spec{Mode: ModeTCC, Branches: []Branch{{ID: "pay", Confirm: "c", Cancel: "x"}}}}
	inOrder := twoBranchPayment(Options{})
	inOrder.Spec.Branches[1].After = []int{0}
	for name, c := range map[string]struct {
		events  []Event
		commits bool
	}{
		"a refused retry":           {[]Event{execute, reply("receive", Done, ""), reply("pay", Refused, "")}, true},
		"a refused, conserved one":  {[]Event{execute, reply("receive", Done, credit), reply("pay", Refused, "")}, false},
		"a rejected one":            {[]Event{execute, Reply{At: t0, Epoch: 1, Branch: "pay", Op: OpTry, Attempt: 1, Outcome: Unknown, Rejected: true, Recovering: true}}, false},
		"one that stopped early":    {[]Event{inOrder, reply("pay", Refused, "")}, false},
		"an unbalanced one":         {[]Event{execute, reply("receive", Done, credit), reply("pay", Done, credit)}, false},
		"a client's repeated begin": {[]Event{begin, Abort{At: t0, Epoch: 1, Recovering: true}}, false},
	} {
		s := mustStep(gidState("g"), append(c.events, Resolve{At: t0, Epoch: 1, Commit: true, Reason: "a branch is confirmed"})...)
		if s.Phase.Commit() != c.commits || s.IsProven() == c.commits {
			t.Errorf("%s: it is %s, and proven: %v", name, s.Phase, s.IsProven())
		}
		if _, _, err := Step(s, Resolve{At: t0, Epoch: 1, ByOperator: true, Reason: "ticket"}); (err == nil) != (name == "an unbalanced one") {
			t.Errorf("%s: an operator's abort gives %v", name, err)
		}
	}
}

func TestAMessageAloneDoesNotCommitDuringARecovery(t *testing.T) {
	s := mustStep(gidState("g"), Prepare{At: t0, Epoch: 1, Spec: Spec{Mode: ModeTCC, Branches: []Branch{{ID: "note", Confirm: "c", Message: true}}}})
	if after, _, err := Step(s, Submit{At: t0, Epoch: 1, Recovering: true, Spec: Spec{Mode: ModeTCC}}); err == nil {
		t.Errorf("it is %s", after.Phase)
	}
}

func TestAClientCannotSetTheCoordinatorsLabels(t *testing.T) {
	for _, name := range ownLabels {
		execute := twoBranchPayment(Options{})
		execute.Spec.Labels = map[string]string{name: "true"}
		for _, ev := range []Event{execute, Prepare{At: t0, Epoch: 1, Spec: Spec{Mode: ModeTCC, Labels: execute.Spec.Labels}}} {
			if _, _, err := Step(gidState("g"), ev); err == nil {
				t.Errorf("%T has set %s", ev, name)
			}
		}
	}
}

func TestALostCommitIsSupersededOnlyByAnotherRequest(t *testing.T) {
	commit := func(branches ...string) *State { // Each is an id and a payload.
		s := &State{Mode: ModeTCC, Phase: PhaseCommitted, Labels: map[string]string{BalancedLabel: "true"}}
		for _, b := range branches {
			s.Branches = append(s.Branches, Branch{ID: BranchID(b[:1]), Payload: []byte(b[1:])})
		}
		return s
	}
	lost := commit("1a", "2b", "3c", "4d")
	for name, c := range map[string]struct {
		here *State
		want bool
	}{
		"a part of it":    {commit("1a", "2b"), false},
		"other ids":       {commit("5a", "6b"), true},
		"another payee":   {commit("1a", "5b"), true},
		"another payload": {commit("1x", "2y"), true},
	} {
		if got := c.here.Supersedes(lost); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
		if posted := c.here.WithLost(lost).Branches; (len(posted) == len(c.here.Branches)) != c.want {
			t.Errorf("%s: %+v are posted", name, posted)
		}
	}
	partial := commit("1x")
	partial.Labels = nil
	if posted := partial.WithLost(lost).Branches; len(posted) != 4 || string(posted[0].Payload) != "x" || string(lost.Branches[0].Payload) != "a" {
		t.Errorf("of a repeat that may depend on the lost branches, %+v are posted", posted)
	}
}

// A client has switched from Execute to its own tries after a failover. Nothing shows that the Execute's tries have succeeded.
func TestAnUndecidedExecuteAddsNoBranchToAClientsCommit(t *testing.T) {
	lost := &State{Mode: ModeTCC, Phase: PhaseRunning, Branches: []Branch{{ID: "1", Try: "http://p/try"}, {ID: "2", Try: "http://p/try"}}}
	for _, own := range [][]Branch{nil, {{ID: "3"}, {ID: "4"}}} {
		here := &State{Mode: ModeTCC, Phase: PhaseCommitted, Branches: own}
		if posted := here.WithLost(lost).Branches; !here.Supersedes(lost) || len(posted) != len(own) || len(own) > 0 && posted[0].ID != "3" {
			t.Errorf("a commit of %+v posts %+v", own, posted)
		}
	}
}

func TestARequestsCauseIsIgnored(t *testing.T) {
	execute := twoBranchPayment(Options{})
	execute.Spec.Labels = map[string]string{CauseLabel: "copied", "order": "1"}
	if s, _, err := Step(gidState("g"), execute); err != nil || len(s.Labels) != 1 || s.Labels["order"] != "1" {
		t.Errorf("the labels are %v; error: %v", s.Labels, err)
	}
}
