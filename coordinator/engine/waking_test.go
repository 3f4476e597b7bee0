package engine_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// failedAt answers a call as the unreachable home of slot n does.
func failedAt(call *engine.Call, n int) engine.CallResult {
	resolved := *call
	resolved.AccountSlot = n
	return engine.CallResult{Call: &resolved, Outcome: txn.Unknown}
}

func TestANewHomeCausesOneRetryOfItsOwnCalls(t *testing.T) {
	t.Parallel()
	tx := &record.Tx{State: txn.State{Gid: "g", Mode: txn.ModeTCC, Phase: txn.PhaseCommitting, Branches: pay().Branches}}
	tx.Decision.Seq = 1
	c := engine.NewCore("me", engine.Limits{}, nil)
	c.Hold(1, engine.Claim{Slot: slot.Of("g"), Term: 1, Epoch: 7}, []*record.Tx{tx})
	expect := func(when string, want ...txn.BranchID) []*engine.Call {
		t.Helper()
		c.Expire(1)
		calls := c.Drain().Calls
		if len(calls) != len(want) || len(want) > 0 && calls[0].Branch != want[0] {
			t.Fatalf("%s, %d branches were called, want %v", when, len(calls), want)
		}
		return calls
	}
	first := expect("at the start", "01", "02")
	c.Replied(1, failedAt(first[0], 10))
	c.Replied(1, failedAt(first[1], 20))
	c.WakeCalls(1, []int{30})
	expect("after another slot's move")
	c.WakeCalls(1, []int{20})
	second := expect("after the move", "02")
	c.WakeCalls(1, []int{20})
	expect("while the call is in flight")
	c.Replied(1, failedAt(second[0], 20))
	third := expect("after a failure that began before the move", "02")
	c.Replied(1, failedAt(third[0], 20))
	c.WakeCalls(1, []int{30})
	expect("after a failure at the new home")
}

// unreachableHome fails every confirm, and counts them.
type unreachableHome struct {
	accountSlot int
	confirms    atomic.Int64
}

func (h *unreachableHome) Start(call *engine.Call, done func(engine.CallResult)) {
	if call.Op != txn.OpConfirm {
		done(engine.CallResult{Call: call, Outcome: txn.Done})
		return
	}
	h.confirms.Add(1)
	done(failedAt(call, h.accountSlot))
}

func TestAHandoverAndItsAdoptionEachEndAPause(t *testing.T) {
	t.Parallel()
	w, home := newWorld("east", "west"), &unreachableHome{accountSlot: 1}
	w.places["east"].adopting = make(chan struct{})
	east, _ := w.places["east"].join(t, home)
	w.places["west"].join(t, newFencing())
	spec := pay()
	spec.Branches, spec.Opt.RetryInterval = spec.Branches[:1], time.Hour
	if _, err := east.Do(t.Context(), engine.Request{Gid: gidIn(0, 1), Event: txn.Execute{Spec: spec}, Want: engine.WantDecided}); err != nil {
		t.Fatal(err)
	}
	until(t, "the confirm has failed", func() bool { return home.confirms.Load() > 0 })
	before := home.confirms.Load()
	w.move(t, home.accountSlot, "east")
	until(t, "the new owner is called", func() bool { return home.confirms.Load() > before })
	before = home.confirms.Load()
	close(w.places["east"].adopting)
	until(t, "the adopted account is called", func() bool { return home.confirms.Load() > before })
}
