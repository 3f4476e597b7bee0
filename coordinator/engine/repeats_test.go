package engine

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// commitOne executes "g", and returns its calls and rows.
func commitOne(isRecovering bool) (*Core, Output) { return commitLabelled(isRecovering, nil) }

func commitLabelled(isRecovering bool, labels map[string]string) (c *Core, all Output) {
	c = NewCore("me", Limits{}, newKnown(16))
	c.recovering = func(int) bool { return isRecovering }
	c.Hold(1, Claim{Slot: slot.Of("g"), Term: 1, Epoch: 1}, nil)
	spec := txn.Spec{Mode: txn.ModeTCC, Labels: labels, Branches: []txn.Branch{{ID: "01", Try: "http://p/try", Confirm: "http://p/confirm", Cancel: "http://p/cancel"}}}
	c.Ask(1, Request{Gid: "g", Event: txn.Execute{Spec: spec}, Want: WantAccepted})
	for range 10 {
		c.FlushAll(1)
		if w := c.NextBatch(); w != nil {
			c.Written(1, w, Durable, nil)
		}
		out := c.Drain()
		all.Calls, all.Rows = append(all.Calls, out.Calls...), append(all.Rows, out.Rows...)
		for _, lookup := range out.Lookups {
			c.Found(1, lookup, nil)
		}
		for _, call := range out.Calls {
			c.Replied(1, CallResult{Call: call, Outcome: txn.Done})
		}
	}
	return c, all
}

func TestAConfirmIsMarkedAsARerunDuringARecovery(t *testing.T) {
	t.Parallel()
	for _, isRecovering := range []bool{true, false} {
		if _, out := commitOne(isRecovering); len(out.Calls) != 2 || out.Calls[1].Rerun != isRecovering {
			t.Errorf("recovering=%v: the last of %d calls has the wrong mark", isRecovering, len(out.Calls))
		}
	}
}

func TestTheCallsOfAPossibleRepeatAreMarkedAfterTheRecovery(t *testing.T) {
	t.Parallel()
	recovering, _ := commitOne(true)
	_, out := commitLabelled(false, recovering.slots[slot.Of("g")].txs["g"].tx.State.Labels)
	if len(out.Calls) != 2 || !out.Calls[0].Rerun || !out.Calls[1].Rerun {
		t.Errorf("want a marked try and confirm, got %d calls", len(out.Calls))
	}
}

func TestAFinishIsNewOnlyToTheHolderThatStoredIt(t *testing.T) {
	t.Parallel()
	first, out := commitOne(false)
	if len(out.Rows) != 2 || out.Rows[0].IsNewFinish || !out.Rows[1].IsNewFinish {
		t.Fatalf("the first holder has %+v", out.Rows)
	}
	next := NewCore("next", Limits{}, newKnown(16))
	next.Hold(2, Claim{Slot: slot.Of("g"), Term: 2, Epoch: 1}, []*record.Tx{&first.slots[slot.Of("g")].txs["g"].tx})
	if rows := next.Drain().Rows; len(rows) != 1 || rows[0].IsNewFinish {
		t.Errorf("the next holder has %+v", rows)
	}
}

// The store has the decision, but does not say whether the previous holder has sent the confirm.
func TestTheConfirmOfALoadedRecordIsMarkedAsARerun(t *testing.T) {
	t.Parallel()
	for _, try := range []string{"", "http://p/try"} {
		stored := &record.Tx{Decision: record.Head{Seq: 1}, State: txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, Epoch: 1, BegunAt: 1, DecidedAt: 1,
			Branches: []txn.Branch{{ID: "01", Try: try, Confirm: "http://p/confirm", Cancel: "http://p/cancel",
				One: txn.OpState{Status: txn.OpDone}, Two: txn.OpState{Status: txn.OpPending}}}}}
		c := NewCore("next", Limits{}, newKnown(16))
		c.Hold(2, Claim{Slot: slot.Of("g"), Term: 2, Epoch: 1}, []*record.Tx{stored})
		c.Expire(2)
		calls := c.Drain().Calls
		if len(calls) != 1 {
			t.Fatalf("try %q: %d calls, want one confirm", try, len(calls))
		}
		if !calls[0].Rerun {
			t.Errorf("try %q: attempt %d is not marked", try, calls[0].Attempt)
		}
	}
}
