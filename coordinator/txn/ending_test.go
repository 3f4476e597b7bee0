package txn

import "testing"

func runningSaga() State {
	return mustStep(gidState("g"), Submit{At: t0, Epoch: 1, Spec: Spec{Mode: ModeSaga, Branches: []Branch{
		{ID: "debit", Try: "a", Cancel: "x"}, {ID: "credit", Try: "typo", Cancel: "y", After: []int{0}}, {ID: "later", Try: "b", Cancel: "z", After: []int{1}},
	}}}, Reply{At: t0, Epoch: 1, Branch: "debit", Op: OpAction, Attempt: 1, Outcome: Done})
}

func TestAnOperatorAbortsOnlyAStoppedSaga(t *testing.T) {
	stop, correct := Stop{At: t0, Epoch: 1}, Correct{At: t0, Epoch: 1}
	failing := mustStep(runningSaga(), Reply{At: t0, Epoch: 1, Branch: "credit", Op: OpAction, Attempt: 1, Outcome: Unknown})
	stopped := mustStep(failing, stop)
	s, _, err := Step(stopped, correct)
	if err != nil || s.Phase != PhaseAborting || s.Stopped || !s.Branches[1].Two.InFlight || s.Branches[2].Two.Status != OpSkipped {
		t.Errorf("%+v; error: %v", s, err)
	}
	if s := mustStep(stopped, Correct{At: t0, Epoch: 1, Recovering: true}); !s.AbortWithheld() || s.Stopped {
		t.Errorf("a failed region may have committed it, but it is %s", s.Phase)
	}
	for name, c := range map[string]struct {
		State
		Event
	}{
		"a saga that is not stopped": {failing, correct},
		"a correction of an address": {stopped, Correct{At: t0, Epoch: 1, Addresses: map[BranchID]string{"credit": "b"}}},
		"a client's abort":           {stopped, Abort{At: t0, Epoch: 1}},
		"a TCC transaction":          {mustStep(gidState("g"), twoBranchPayment(Options{}), stop), correct},
	} {
		if after, _, err := Step(c.State, c.Event); err == nil {
			t.Errorf("%s: it is %s", name, after.Phase)
		}
	}
}

func TestARefusalDuringAStopAbortsAfterTheRetry(t *testing.T) {
	refusal := Reply{At: t0, Epoch: 1, Branch: "credit", Op: OpAction, Attempt: 1, Outcome: Refused}
	s := mustStep(runningSaga(), Stop{At: t0, Epoch: 1}, refusal, Retry{At: t0, Epoch: 1})
	if s.Phase != PhaseAborting {
		t.Errorf("it is %s", s.Phase)
	}
}

func TestAProvenTransactionWithARefusedTryCanBeAborted(t *testing.T) {
	s := mustStep(gidState("g"), twoBranchPayment(Options{}), Abort{At: t0, Epoch: 1, Recovering: true}, Resolve{At: t0, Epoch: 1, Reason: "altered", OnlyProof: true})
	s.Branches[0].One = OpState{Status: OpRefused, Attempts: 1} // An older release keeps a refusal that arrives during a stop.
	decision := Resolve{At: t0, Epoch: 1, ByOperator: true, Reason: "ticket", Commit: true}
	if _, _, err := Step(s, decision); err == nil || !s.IsProven() {
		t.Fatalf("proven: %v; the commit gives %v", s.IsProven(), err)
	}
	decision.Commit = false
	// The proof must stay, because it makes the coordinator list the original's postings.
	if s, _, err := Step(s, decision); err != nil || s.Phase != PhaseAborting || s.Labels[ProvenLabel] == "" || s.Labels[OperatorLabel] == "" {
		t.Errorf("it is %s with the labels %v; error: %v", s.Phase, s.Labels, err)
	}
}
