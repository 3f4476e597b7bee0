package txn

import "testing"

func TestARejectedTryAbortsUnlessAFailedRegionMayHaveCommitted(t *testing.T) {
	spec := Spec{Mode: ModeTCC, Digest: "d", Branches: []Branch{{ID: "b", Try: "try", Confirm: "confirm", Cancel: "cancel"}}}
	running, _, err := Step(State{Gid: "g"}, Execute{At: 1, Epoch: 1, Spec: spec})
	if err != nil {
		t.Fatal(err)
	}
	for recovering, want := range map[bool]Phase{false: PhaseAborting, true: PhaseRunning} {
		s, _, err := Step(running, Reply{At: 2, Epoch: 1, Branch: "b", Op: OpTry, Attempt: 1, Outcome: Unknown, Rejected: true, Recovering: recovering})
		if err != nil || s.Phase != want || s.InDoubt != recovering || s.Branches[0].Two.InFlight == recovering {
			t.Errorf("recovering %t: %+v, %v", recovering, s, err)
		}
	}
}
