package engine

import (
	"errors"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

type registeredOnly struct{}

func (registeredOnly) FindsOrphans(url string) bool { return strings.HasPrefix(url, "lockstep://") }

// strictCore holds the slot of "g". All slots are at the strict epoch 201.
func strictCore() *Core {
	c := NewCore("me", Limits{}, nil)
	c.owner = func(int) (slot.Owner, bool) { return slot.Owner{Epoch: 201, Strict: true}, true }
	c.orphans = registeredOnly{}
	c.Hold(1, Claim{Slot: slot.Of("g"), Term: 1, Epoch: 201}, nil)
	return c
}

func writeAll(c *Core) Output {
	for _, lookup := range c.Drain().Lookups {
		c.Found(1, lookup, nil)
	}
	if w := c.NextBatch(); w != nil {
		c.Written(1, w, Durable, nil)
	}
	return c.Drain()
}

func TestATryThatNoSurvivorCouldFindWaitsForTheArbiter(t *testing.T) {
	t.Parallel()
	for base, mustWait := range map[string]bool{"http://plain": true, "lockstep://wallet": false} {
		c := strictCore()
		branch := txn.Branch{ID: "01", Try: base + "/try", Confirm: base + "/confirm", Cancel: base + "/cancel"}
		c.Ask(1, Request{Gid: "g", Event: txn.Execute{Spec: txn.Spec{Mode: txn.ModeTCC, Branches: []txn.Branch{branch}}}, Want: WantAccepted})
		out := writeAll(c)
		if (len(out.Calls) == 0) != mustWait || (len(out.Decisions) == 1) != mustWait {
			t.Fatalf("%s: %+v", base, out)
		}
		if mustWait {
			c.Arbitrated(1, out.Decisions[0], nil)
			out = writeAll(c)
		}
		if len(out.Calls) != 1 || !out.Calls[0].Global {
			t.Errorf("%s: a regional request has led to %+v", base, out)
		}
	}
}

func TestACommitThatWasCheckedAtADeposedHomeIsCheckedAgain(t *testing.T) {
	t.Parallel()
	for homes, want := range map[string]txn.Code{"7:201 8:101": txn.CodeUnchecked, "7:201 8:302": 0, "9999:1": txn.CodeInvalid} {
		var got txn.Code
		if refusal, ok := errors.AsType[*txn.Error](strictCore().requireCurrentHomes("g", txn.Submit{Spec: txn.Spec{Labels: map[string]string{txn.HomesLabel: homes}}})); ok {
			got = refusal.Code
		}
		if got != want {
			t.Errorf("%s: got %v", homes, got)
		}
	}
}
