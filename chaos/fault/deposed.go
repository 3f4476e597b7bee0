package fault

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/tap"
)

// Deposed does Fault to the first of a region's two coordinators for longer than its lease (P4, N1, N1k, N2, N3). When the other one
// has its slots, some of them are handed over to the other region, and calls of before are delivered late: they speak for an owner that
// is no more. Without the handover there would be no old epoch: within a region the term changes hands, and participants are not told it.
type Deposed struct {
	Fault
	Slots int // below this, the first region's
	// Back hands them back at the healing; else they stay where they are, and who comes back finds them gone for good.
	Back bool
	off  bool
}

func (d Deposed) disabled() Fault {
	if n, ok := d.Fault.(interface{ disabled() Fault }); ok {
		d.Fault, d.off = n.disabled(), true
	}
	return d
}

// Needs is the fault's own.
func (d Deposed) Needs() error {
	if n, ok := d.Fault.(interface{ Needs() error }); ok {
		return n.Needs()
	}
	return nil
}

// Inject keeps calls for a while, makes the fault, and hands over once the slots have been taken over.
func (d Deposed) Inject(ctx context.Context, e Env) (Active, error) {
	a := &deposed{moved: moved{m: Moved{Slots: d.Slots, off: d.off}, e: e}, back: d.Back}
	if !d.off {
		for _, r := range e.Deployment.Regions {
			r.Tap.Set(tap.Rules{Keep: true})
		}
		time.Sleep(2 * time.Second)
	}
	heir := e.Deployment.Regions[0].Admin[1]
	before := held(heir)
	var err error
	if a.of, err = d.Fault.Inject(ctx, e); err != nil {
		return a, err
	}
	if a.said, a.none = a.of.Effective(ctx); a.none != nil {
		return a, nil // Effective says so
	}
	if _, a.none = until(ctx, e.wait(15*time.Second), func() (Evidence, bool, error) {
		now := held(heir)
		return Evidence{What: fmt.Sprintf("the other coordinator held %v slots, %v before", now, before)}, now > before, nil
	}); a.none != nil {
		a.none = broken(ctx, "another coordinator takes over the slots of a failed coordinator", a.none)
		return a, nil
	}
	a.none = broken(ctx, "slots are handed over while one of two coordinators is down", a.handover(ctx, "east", "west"))
	return a, nil
}

type deposed struct {
	moved
	back bool
	of   Active // nil: it was not injected
	said Evidence
	none error // why it has no effect
}

// Effective wants the fault's own evidence, and late calls to have come.
func (a *deposed) Effective(ctx context.Context) (Evidence, error) {
	if a.none != nil {
		return a.said, a.none
	}
	ev, err := a.moved.Effective(ctx)
	ev.What = a.said.What + "; " + ev.What
	return ev, err
}

// Recover ends the fault, and moves the slots back if they are to be.
func (a *deposed) Recover(ctx context.Context) error {
	if err := a.of.Recover(ctx); err != nil {
		return err
	}
	if !a.back {
		return a.moved.Cleanup()
	}
	return a.moved.Recover(ctx)
}

// Recovered wants the fault to be over, and no slot to be on its way.
func (a *deposed) Recovered(ctx context.Context) (Evidence, error) {
	ev, err := a.of.Recovered(ctx)
	if !a.back {
		return ev, err
	}
	back, berr := a.moved.Recovered(ctx)
	ev.What += "; " + back.What
	return ev, errors.Join(err, berr)
}

// Cleanup ends all of it.
func (a *deposed) Cleanup() error {
	err := a.moved.Cleanup()
	if a.of != nil {
		err = errors.Join(err, a.of.Cleanup())
	}
	return err
}
