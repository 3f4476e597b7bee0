package engine

import (
	"context"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file gives the arbiter the sagas and workflows from before --survive region, or from before its restore.
// They may wait for weeks, so the mode cannot wait for their end.

// lacksOpenRecord reports whether a transaction has acknowledged progress that a survivor would need and not find.
// Progress that is still on its way to the arbiter has not been acknowledged.
func (c *Core) lacksOpenRecord(e *entry) bool {
	if !e.tx.State.IsKeptStepwise() {
		return e.isInherited && c.mustKeepOpen(e)
	}
	return e.saved < e.protectedAt || c.isFromBeforeRestore(e)
}

func (c *Core) isFromBeforeRestore(e *entry) bool {
	return e.tx.KeptEpoch != 0 && e.tx.KeptEpoch < c.open.restoredEpoch
}

// ProtectOpen has the arbiter store the unfinished sagas and workflows of strict slots that it may lack. Regional ones become global.
func (r *Runner) ProtectOpen(ctx context.Context, restoredEpoch slot.Epoch) error {
	return r.Ask(ctx, func(c *Core, at int64) { c.protectOpen(at, uint64(restoredEpoch)) })
}

func (c *Core) protectOpen(at int64, restoredEpoch uint64) {
	const protectsAtOnce = 2000 // This leaves most of the arbiter and the store to new transactions.
	c.open.restoredEpoch = restoredEpoch
	if isArbiterUsable := c.global == nil; !isArbiterUsable || c.open.requireFormat(txn.ModeSaga) != nil {
		return
	}
	room := protectsAtOnce
	for _, n := range c.Ready() {
		hs := c.slots[n]
		if !c.isStrict(n) || hs.still || hs.epoch < restoredEpoch || c.isRecovering(n) {
			continue
		}
		for _, gid := range slices.Sorted(maps.Keys(hs.txs)) {
			if e := hs.txs[gid]; room > 0 && e.tx.State.Mode.IsStepwise() && (c.protectRunning(at, e) || c.protectDecided(e)) {
				room--
			}
		}
	}
}

// protectRunning reports whether it started to store an undecided transaction. One that is too large, or that would exceed the
// limit of open records, stays regional, and delays the mode until it finishes.
func (c *Core) protectRunning(at int64, e *entry) bool {
	s := e.tx.State
	isRegional := s.Opt.Durability != txn.Global
	isRunning, isUnderWay := !s.Phase.Decided() && !s.InDoubt, e.saved < e.protectedAt
	if isLacking := isRegional || c.isFromBeforeRestore(e); !isRunning || !isLacking || isUnderWay {
		return false
	}
	if isRegional && c.isOpenLimitReached() {
		return false
	}
	e.unpack()
	s = e.tx.State
	s.Opt.Durability = txn.Global
	if requireRoom(&e.tx.State, &s) != nil {
		return false
	}
	e.tx.State = s
	given(&e.tx.State)
	c.perform(at, e, []txn.Effect{txn.Save{}})
	e.protectedAt = e.version
	return true
}

// protectDecided reports whether it started to copy a stored decision to the arbiter, such as that of a saga whose compensation waits.
func (c *Core) protectDecided(e *entry) bool {
	isStored := e.tx.Decision.Seq != 0 && e.saved == e.version
	if !isStored || e.tx.State.Phase.Finished() || e.arbitrated || e.asked || e.slot.removing || len(e.tx.Closed) > globalClosedMax {
		return false
	}
	c.arbitrate(e)
	return true
}
