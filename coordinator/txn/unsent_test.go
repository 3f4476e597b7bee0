package txn

import (
	"slices"
	"testing"
)

func TestATryIsSentOnlyAfterTheSaveThatClearsItsMark(t *testing.T) {
	begin := Execute{At: t0, Epoch: 1, Spec: Spec{Mode: ModeTCC, Digest: "d", Branches: []Branch{{ID: "1", Try: "t", Confirm: "c", Cancel: "x", Unsent: true}}}}
	resolved := Reply{At: t0, Epoch: 1, Branch: "1", Op: OpTry, Attempt: 1, Outcome: Deferred}
	s, effects, err := Step(mustStep(gidState("g"), begin), resolved)
	if err != nil || s.Branches[0].Unsent || slices.Index(effects, Effect(Save{})) != 0 {
		t.Fatalf("%+v, effects %v, error %v", s.Branches[0], effects, err)
	}

	// That record may now have a try at a participant that was removed since.
	late := t0 + DefaultTimeout.Milliseconds()
	s = mustStep(Reloaded(s), Tick{At: late, Epoch: 1}, Reply{At: late, Epoch: 1, Branch: "1", Op: OpCancel, Attempt: 1, Outcome: Unknown, Unsent: true})
	if s.Phase != PhaseAborting {
		t.Errorf("it is %s without its cancel", s.Phase)
	}

	if s := mustStep(gidState("g"), begin, Abort{At: t0, Epoch: 1}, resolved); !s.Branches[0].Unsent {
		t.Error("the mark has changed after the decision")
	}
}
