package barrier_test

import (
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

func TestOnlyCurrentCallsForAnUnadoptedSlotArePremature(t *testing.T) {
	c := newCounter(t, barrier.SQLite)
	c.tell(t, "g", lost, false)
	c.raise(t, "g", taken)
	apply := call("tcc", "g", "confirm", taken)
	apply.Apply = true
	calls := []*barrier.Call{call("tcc", "g", "try", taken), call("tcc", "g", "try", lost), apply}
	check := func(want error) {
		t.Helper()
		answers, err := c.b.Premature(t.Context(), calls)
		if err := errors.Join(err, answers[1], answers[2]); err != nil || !errors.Is(answers[0], want) {
			t.Fatalf("got %v, %v; want %v for only the first call", answers, err, want)
		}
	}
	c.do(t, call("tcc", "g", "try", taken), barrier.Unknown, barrier.ErrMoved, 0)
	check(barrier.ErrMoved)
	if err := c.b.AdoptForced(t.Context(), barrier.Policy{Risk: barrier.RiskBlock}, barrier.SlotEpoch{Slot: barrier.SlotOf("g"), Epoch: taken}); err != nil {
		t.Fatal(err)
	}
	check(nil)
}
