package balance

import (
	"errors"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
)

// A failover of the payer's slot leaves the order's hold behind. The repeat has the same gid, but no stamp or a later one.
func TestStampOfARepeatMayDifferFromItsHold(t *testing.T) {
	for name, c := range map[string]struct {
		alter   func(*core.Event)
		wantErr error
	}{
		"no stamp":      {func(e *core.Event) { e.Stamp = nil }, nil},
		"a later stamp": {func(e *core.Event) { e.Stamp = &core.Stamp{AtMS: 2} }, nil},
		"a denial":      {func(e *core.Event) { e.Denied = "risk" }, barrier.ErrInvalid},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			var first core.Event
			f.inject = func(e core.Event) fault {
				if e.Pay != nil {
					first = e
				}
				return stall
			}
			f.want(pay, order("1", "ann", 100), 503, "in_doubt", noWait)
			if first.Stamp == nil {
				t.Fatalf("the payment has no stamp: %+v", first)
			}
			repeat := first
			c.alter(&repeat)
			tx := repeat.Transaction("payments")
			if err := f.call(tx, barrier.OpTry); !errors.Is(err, c.wantErr) {
				t.Fatalf("got %v, want %v", err, c.wantErr)
			}
			if c.wantErr == nil {
				must(t, f.call(tx, barrier.OpConfirm))
			}
		})
	}
}
