package engine

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file hands back the slots of a region whose store was lost. Its journal may still have commits that no other region knows.
//
// The hand-back leaves each slot's recovery marker, and writes nothing to a store that does not know the slot.
// The at-risk policy therefore stays in force, and no withheld abort is released, until the recovery has posted the lost
// transactions and removes the markers itself.

// ErrGivenUp is returned by Regions.Settled for an epoch whose records an operator has given up. The slot keeps its recovery marker.
var ErrGivenUp = errors.New("the slot's records are given up, so only a recovery removes its marker")

// ownLosses is a process's progress with the epochs that failovers took from its region. Each entry is the latest such epoch.
type ownLosses struct {
	// givenUp has an operator's consent, and returned is handed back with it.
	givenUp, returned [slot.Count]atomic.Uint64
	// checked needs no cutOwn any more, and cut was cut by this process before the slot's import.
	checked, cut [slot.Count]atomic.Uint64
	// turns has an element for each hand-back that is using the journal. It is nil in a Mover.
	turns chan struct{}
	// settlements is the same for those that are telling the arbiter.
	settlements chan struct{}
	// loads is the same for those that are reading the store. Reading all slots at once would copy the whole store into memory.
	loads chan struct{}
}

// GiveUpRecords makes this process hand back the failed-over slots in that way. It lasts until the process ends, and covers
// no later failover, except that of the slots in next from their current epochs.
func (r *Runner) GiveUpRecords(next ...int) {
	if r.regions == nil {
		return
	}
	for n := range slot.Count {
		owner, _ := r.owner(n)
		if lost := owner.LostBy(r.regions.Index()); lost != 0 {
			r.losing.givenUp[n].Store(uint64(lost))
		} else if r.ours(n) && slices.Contains(next, n) {
			r.losing.givenUp[n].Store(uint64(owner.Epoch))
		}
	}
}

func (r *Runner) isGivenUp(n int, owner slot.Owner) bool {
	lost := r.losing.givenUp[n].Load()
	return lost != 0 && lost == uint64(owner.LostBy(r.regions.Index()))
}

// handBackGivenUp needs the consent, because the region may only have started on the wrong store.
func (r *Runner) handBackGivenUp(ctx context.Context, m Move, seal *slot.Seal) {
	switch lost := uint64(seal.Epoch); {
	case r.losing.givenUp[m.Slot].Load() != lost:
		if m.Owner.MayLackCommits() { // After a complete failover, the recovery needs no operator.
			r.emptied()
		}
	case r.losing.returned[m.Slot].Load() != lost:
		r.start(m.Slot, func() {
			if err := r.returnRecords(ctx, m, seal); err != nil {
				r.reportHandBack(ctx, m, seal, err)
				return
			}
			r.losing.returned[m.Slot].Store(lost)
		})
	}
}

// givenUpIsReturned reports whether this process has no more work with a slot that was given up. Another member reports its own slots.
func (r *Runner) givenUpIsReturned(n int, owner slot.Owner, view *View) bool {
	if view == nil || !r.isGivenUp(n, owner) {
		return false
	}
	return r.losing.returned[n].Load() == r.losing.givenUp[n].Load() || slot.Prefer(n, r.candidates(view)) != r.cfg.Self.ID
}
