package engine

import (
	"context"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file ends the backoff of calls whose accounts have a new home. Each change causes at most one more attempt of a call.

// homeChanges numbers the calls of WakeCalls.
type homeChanges struct {
	count uint64
	// last has the number of each slot's latest change.
	last [slot.Count]uint64
}

// pausedCall is a call that has failed, and waits for its next attempt.
type pausedCall struct {
	branch      txn.BranchID
	accountSlot int
}

// WakeCalls retries the failed calls to the accounts of slots that have a new owner, or whose accounts were just adopted.
// A call in flight is retried as soon as it fails.
func (c *Core) WakeCalls(at int64, slots []int) {
	c.homes.count++
	for _, n := range slots {
		c.homes.last[n] = c.homes.count
	}
	// Waking an entry reorders the heap.
	for _, e := range slices.Clone(c.timers.h) {
		for _, call := range e.paused {
			if c.homes.last[call.accountSlot] == c.homes.count {
				c.wakeCall(at, e, call.branch)
			}
		}
	}
}

// notePause remembers the account of a failed call, unless its home has changed since the call was made.
func (c *Core) notePause(at int64, e *entry, r *CallResult) {
	call := r.Call
	e.paused = slices.DeleteFunc(e.paused, func(p pausedCall) bool { return p.branch == call.Branch })
	switch {
	case r.Outcome == txn.Done, r.Outcome == txn.Ongoing:
	case call.Op == txn.OpQuery, call.Op == txn.OpCallback: // They go to no account.
	case c.homes.last[call.AccountSlot] > call.homeChanges:
		c.wakeCall(at, e, call.Branch)
	default:
		e.paused = append(e.paused, pausedCall{call.Branch, call.AccountSlot})
	}
}

func (c *Core) wakeCall(at int64, e *entry, branch txn.BranchID) {
	if e.slot.ready && !e.slot.still {
		c.step(at, e, txn.Tick{At: at, Epoch: e.slot.epoch, Moved: branch}, nil)
	}
}

// newHomes returns the slots that are active at another epoch than in served, and updates served.
func newHomes(served *[slot.Count]slot.Epoch, owners *slot.Map) (slots []int) {
	for n, owner := range owners {
		if owner.Status == slot.Active && owner.Epoch != served[n] {
			served[n] = owner.Epoch
			slots = append(slots, n)
		}
	}
	return slots
}

func (r *Runner) followHomes(ctx context.Context) {
	var served [slot.Count]slot.Epoch
	for {
		changed := r.regions.Changed()
		if owners := r.regions.Owners(); owners != nil {
			r.WakeCalls(newHomes(&served, owners))
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// WakeCalls retries the failed calls to the accounts of some slots, without waiting for their backoff.
func (r *Runner) WakeCalls(slots []int) {
	if len(slots) > 0 {
		r.inbox.put(do(func(c *Core, at int64) { c.WakeCalls(at, slots) }))
	}
}
