package txn

import (
	"errors"
	"testing"
)

func rebuiltWithClientHold() State {
	url := "lockstep://r" + SettlePath
	return State{Gid: "g", Mode: ModeTCC, Phase: PhasePrepared, InDoubt: true, Branches: []Branch{{ID: "01", Confirm: url, Cancel: url}},
		Labels: map[string]string{RebuiltLabel: "true", ClientHoldsLabel: "true"}}
}

func withPayloads(payload string, ids ...BranchID) (branches []Branch) {
	for _, id := range ids {
		branches = append(branches, Branch{ID: id, Confirm: "lockstep://r/move/confirm", Cancel: "lockstep://r/move/cancel", Payload: []byte(payload)})
	}
	return branches
}

func commitRestored(ids ...BranchID) Resolve {
	return Resolve{At: t0, Commit: true, ByOperator: true, Reason: "ticket", Restored: &Restored{Branches: withPayloads("stored", ids...)}}
}

func TestRestoredBranchesMustIncludeEveryKnownOne(t *testing.T) {
	t.Parallel()
	_, _, err := Step(rebuiltWithClientHold(), commitRestored("02", "03"))
	if refusal, isRefusal := errors.AsType[*Error](err); !isRefusal || refusal.Code != CodeUnchecked {
		t.Errorf("the commit gives %v", err)
	}
}

func TestARestoredCommitIsOneVersionOfItsGid(t *testing.T) {
	t.Parallel()
	s := mustStep(rebuiltWithClientHold(), commitRestored("01", "02"))
	if !s.Phase.Commit() || s.MayLackBranches() || !s.MayRepeat() || s.RequestSum() != nil {
		t.Fatalf("the commit is %+v", s)
	}
	if _, _, err := Step(s, twoBranchPayment(Options{})); err != nil {
		t.Errorf("a repeat does not get the outcome: %v", err)
	}
	for name, c := range map[string]struct {
		lost     State
		branches int
	}{
		"the same ids":             {State{Phase: PhaseCommitted, Branches: withPayloads("sent", "01", "02")}, 2},
		"a further branch":         {State{Phase: PhaseCommitted, Branches: withPayloads("sent", "01", "02", "03")}, 3},
		"other ids":                {State{Phase: PhaseCommitted, Branches: withPayloads("sent", "02", "03", "04")}, 2},
		"an undecided transaction": {State{Phase: PhasePrepared, Branches: withPayloads("sent", "01", "02", "03")}, 2},
	} {
		posted := s.WithLost(&c.lost).Branches
		if len(posted) != c.branches || posted[0].ID != "01" || string(posted[0].Payload) != "stored" {
			t.Errorf("the failed region has %s, and %+v is posted", name, posted)
		}
	}
}
