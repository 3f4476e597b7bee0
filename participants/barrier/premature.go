package barrier

import (
	"context"
	"fmt"
	"slices"
)

// Premature returns ErrMoved for some of the calls whose accounts are not adopted yet, and nil for all others.
//
// Coordinators repeat such calls throughout a handover or failover. In a batch they would displace the backlog that the adoption
// waits for, and hold its locks. Premature takes no lock, and reads nothing unless an earlier call for the slot got ErrMoved.
// An outdated read is harmless: ErrMoved only makes the caller repeat, and every other call is judged under its locks.
func (b *Barrier) Premature(ctx context.Context, calls []*Call) ([]error, error) {
	answers := make([]error, len(calls))
	suspects := slices.DeleteFunc(slices.Clone(calls), func(c *Call) bool { return !b.mayBePremature(c) })
	if len(suspects) == 0 {
		return answers, nil
	}
	f := &facts{fences: map[int]fenceRow{}}
	if err := f.readFences(ctx, Reading(b.db), b.dialect, b.fences, b.locks(suspects...)); err != nil {
		return answers, fmt.Errorf("read the fence rows of %d calls: %w", len(suspects), err)
	}
	for slot, row := range f.fences {
		if !row.copied {
			b.awaited[slot].Store(false)
		}
	}
	for i, c := range calls {
		stale := slices.ContainsFunc(c.fences(), func(fence Fence) bool { return fence.Epoch < f.fences[fence.Slot].epoch })
		if row := f.fences[c.account()]; row.copied && !stale && b.mayBePremature(c) {
			answers[i] = c.errMoved(row)
		}
	}
	return answers, nil
}

func (b *Barrier) mayBePremature(c *Call) bool {
	slot := c.account()
	return !c.Apply && c.Fence.given() && slot >= 0 && slot < SlotCount && b.awaited[slot].Load() && b.admit(c) == nil
}

func (c *Call) errMoved(row fenceRow) error {
	return fmt.Errorf("%w: barrier %s: slot %d at epoch %d", ErrMoved, c, c.account(), row.epoch)
}
