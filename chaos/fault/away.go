package fault

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/chaos/tap"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Away hands slots of the first region over to the second under load, and back when it is over. Unlike Moved it leaves the calls alone, so
// that other faults can have their way with them: it is for the kitchen sink.
type Away struct{ off bool }

// Name is the fault's.
func (Away) Name() string { return "slots-handed-over" }

// Available is always.
func (Away) Available(Env) error { return nil }

func (w Away) disabled() Fault { w.off = true; return w }

// Inject hands over, and waits for the new owner to have ended something in those slots: what comes over it may keep it from that.
func (w Away) Inject(ctx context.Context, e Env) (Active, error) {
	a := &away{moved: moved{m: Moved{Slots: proc.Moving, off: w.off}, e: e}}
	if w.off {
		return a, nil
	}
	if err := a.handover(ctx, "east", "west"); err != nil {
		return a, err
	}
	a.said, a.none = until(ctx, e.wait(15*time.Second), func() (Evidence, bool, error) {
		n := e.calls(a.newOwners)
		return Evidence{fmt.Sprintf("slots were handed over, and their new owner has finished %d branches in them", n), map[string]int64{"ended": int64(n)}}, n > 0, nil
	})
	return a, nil
}

type away struct {
	moved
	said Evidence
	none error // why it has no effect
}

// newOwners says that a branch of a slot that was moved was ended by the second region.
func (a *away) newOwners(c *tap.Call) bool {
	return c.Status == 200 && (c.Op == "confirm" || c.Op == "cancel") && c.Slot%2 == 0 && c.Slot < a.m.Slots && slot.Epoch(c.Epoch).Region() == 2
}

// Effective is what was seen when they were handed over.
func (a *away) Effective(context.Context) (Evidence, error) {
	if a.m.off {
		return Evidence{}, fmt.Errorf("%w: no slot was moved", ErrNoEffect)
	}
	return a.said, a.none
}

// Recover takes them back.
func (a *away) Recover(ctx context.Context) error {
	if a.m.off {
		return nil
	}
	return a.handover(ctx, "west", "east")
}

// Cleanup has nothing to take away: the calls were left alone.
func (a *away) Cleanup() error { return nil }
