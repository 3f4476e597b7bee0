package engine

import (
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// The failed region may have committed the gid without replicating it, so "not found" would be a false refusal.
func TestCommitOfAnUnknownGidIsInDoubtUntilRecovery(t *testing.T) {
	t.Parallel()
	for _, commit := range []txn.Event{txn.Submit{Spec: txn.Spec{Mode: txn.ModeTCC}}, txn.Submit{Spec: txn.Spec{Mode: txn.ModeXA}}, txn.EndWorkflow{Commit: true}, txn.Abort{}, txn.Register{}} {
		for recovering, want := range map[bool]txn.Code{true: txn.CodeInDoubt, false: txn.CodeNotFound} {
			c := NewCore("me", Limits{}, newKnown(16))
			c.recovering = func(int) bool { return recovering }
			c.Hold(1, Claim{Slot: slot.Of("g"), Term: 1, Epoch: 1}, nil)
			asked := c.Ask(1, Request{Gid: "g", Event: commit, Want: WantAccepted})
			for _, lookup := range c.Drain().Lookups {
				c.Found(1, lookup, nil)
			}
			_, _, err := asked.Answer()
			if refusal, ok := errors.AsType[*txn.Error](err); !ok || refusal.Code != want {
				t.Errorf("%T, recovering %v: got %v, want %s", commit, recovering, err, want)
			}
		}
	}
}
