package txn

import (
	"slices"
	"testing"
)

// committedWithMessage has its confirm and its message in flight.
func committedWithMessage() State {
	spec := Spec{Mode: ModeTCC, Digest: "d", Branches: []Branch{branchOf("debit"), {ID: "hook", Confirm: "http://hook", Message: true}}}
	return mustStep(gidState("g"), Prepare{At: t0, Epoch: 1, Spec: spec}, Submit{At: t0, Epoch: 1, Spec: spec})
}

// answerCall answers a branch's call, and lets an hour pass.
func answerCall(s State, i int, outcome Outcome, isRejected bool) State {
	b := &s.Branches[i]
	reply := Reply{At: s.UpdatedAt, Epoch: 1, Branch: b.ID, Op: s.SecondOp(i, true), Attempt: b.Two.Attempts, Outcome: outcome, Rejected: isRejected}
	return mustStep(s, reply, Tick{At: s.UpdatedAt + 3_600_000, Epoch: 1})
}

func TestARejectedMessageIsSetAsideUntilARetry(t *testing.T) {
	s := answerCall(committedWithMessage(), 0, Done, false)
	for range MessageRejectionsMax {
		s = answerCall(s, 1, Unknown, false)
		s = answerCall(s, 1, Ongoing, false)
		if s.HasSetAside() || !s.Branches[1].Two.InFlight {
			t.Fatalf("it is no longer sent: %+v", s.Branches[1].Two)
		}
		s = answerCall(s, 1, Unknown, true)
	}
	repeat := Submit{At: t1, Epoch: 1, Spec: Spec{Mode: ModeTCC}}
	for name, later := range map[string]State{"at once": s, "after a restart": mustStep(Reloaded(s), Tick{At: t1, Epoch: 2}), "after a repeat": mustStep(s, repeat)} {
		isQuiet := len(Owed(later)) == 0 && !later.Branches[1].Two.InFlight
		if !later.HasSetAside() || !isQuiet || later.Phase != PhaseCommitting || later.MaxFails() < MessageRejectionsMax {
			t.Errorf("%s it is %s with %+v, and owes %s", name, later.Phase, later.Branches[1].Two, showEffects(Owed(later)))
		}
	}

	s, effects, err := Step(s, Retry{At: t1, Epoch: 1})
	if err != nil || s.HasSetAside() || !s.Branches[1].Two.InFlight || !slices.Contains(effects, Effect(Save{})) {
		t.Fatalf("a retry gives %s: %v", showEffects(effects), err)
	}
	s = answerCall(s, 1, Unknown, true)
	if s = answerCall(s, 1, Done, false); s.Phase != PhaseCommitted {
		t.Errorf("it is %s after the delivery", s.Phase)
	}
}

func TestARejectedConfirmIsNeverSetAside(t *testing.T) {
	s := committedWithMessage()
	for range 2 * MessageRejectionsMax {
		s = answerCall(s, 0, Unknown, true)
	}
	if s.HasSetAside() || !s.Branches[0].Two.InFlight {
		t.Errorf("it is no longer sent: %+v", s.Branches[0].Two)
	}
}
