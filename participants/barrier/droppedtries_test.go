package barrier_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

func TestAConcurrentRepeatKeepsTheRowOfItsNewHold(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, d barrier.Dialect) {
		c, runs := newCounter(t, d), 0
		try := func(epoch int64) *barrier.Call {
			op := call("tcc", "g", "try", epoch)
			if _, err := c.b.Do(t.Context(), op, func(*sql.Tx) error { runs++; return nil }); err != nil {
				t.Fatal(err)
			}
			return op
		}
		repeat := func(isHeld func(context.Context) (bool, error)) {
			if _, err := c.b.ForgetDroppedTry(t.Context(), try(301), isHeld); err != nil {
				t.Fatal(err)
			}
			try(301)
		}
		try(101)
		c.tell(t, "g", 202, false)
		if err := c.b.AdoptForced(t.Context(), barrier.Policy{Risk: barrier.RiskAllow}, barrier.SlotEpoch{Slot: barrier.SlotOf("g"), Epoch: 301}); err != nil {
			t.Fatal(err)
		}
		repeat(func(context.Context) (bool, error) {
			wasHeld := runs > 1
			if !wasHeld { // Another repeat overtakes this one.
				repeat(func(context.Context) (bool, error) { return false, nil })
			}
			return wasHeld, nil
		})
		if runs != 2 {
			t.Errorf("the try ran %d times, want once before and once after the failover", runs)
		}
	})
}
