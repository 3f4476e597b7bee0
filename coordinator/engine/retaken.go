package engine

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file handles a failover that returns a slot to a region which has not handed it back yet.
//
// The import replaces the store's records, and continues the region's chain at its forced seal. The unreplicated decisions must
// therefore reach the divergence record first, where a recovery settles them. The journal also applies none of the later owner's
// events before that cut, so it could not reach that owner's seal.

// mustCutOwn reports whether a slot of this region may still have its records and events of a lost epoch.
func (r *Runner) mustCutOwn(m Move, v *View) bool {
	lost := r.regions.Lost(m.Slot)
	if lost == nil || m.Owner.Seal == nil || !m.Owner.Forced() || r.holds(m.Slot) {
		return false
	}
	return v.Closed[m.Slot] < uint64(lost.Epoch) && r.losing.checked[m.Slot].Load() < uint64(lost.Epoch)
}

// cutOwn runs before the slot arrives. A claim at the lost epoch fences its old holder, and takes nothing once a later epoch has begun.
func (r *Runner) cutOwn(ctx context.Context, m Move) {
	lost := r.regions.Lost(m.Slot)
	if lost == nil {
		return
	}
	claims, err := r.store.Claim(ctx, r.cfg.Self.ID, []int{m.Slot}, func(int) uint64 { return uint64(lost.Epoch) })
	if err == nil && len(claims) == 1 {
		err = r.cutLost(ctx, m, lost)
	}
	if err == nil {
		r.losing.checked[m.Slot].Store(uint64(lost.Epoch))
		return
	}
	r.cfg.Log.Warn("could not set aside the unreplicated records of a returning slot; retrying", "slot", m.Slot, "err", err)
	delay.Wait(ctx, handBackPause)
}

// cutBeforeImport reports whether a claimed slot may be imported. It covers a slot that arrives before cutOwn knows of its loss.
// before is a view from before the claim, which reopens a slot that was handed back.
func (r *Runner) cutBeforeImport(ctx context.Context, m Move, lost *slot.Seal, cl Claim, before *View) bool {
	if lost == nil || !m.Owner.Forced() {
		return true
	}
	epoch := uint64(lost.Epoch)
	if cl.Imported >= epoch || r.losing.cut[m.Slot].Load() >= epoch || before != nil && before.Closed[m.Slot] >= epoch {
		return true
	}
	err := r.cutLost(ctx, m, lost)
	if err != nil {
		r.cfg.Log.Warn("could not set aside the unreplicated records of a returning slot; retrying", "slot", m.Slot, "err", err)
	}
	return err == nil
}

// cutLost demotes the accounts at the previous owner's epoch, so a late call cannot undo their adoption.
func (r *Runner) cutLost(ctx context.Context, m Move, lost *slot.Seal) error {
	_, rows, events, err := r.leftOf(ctx, m.Slot, func(tx *record.Tx) bool { return tx.Decision.Seq == 0 })
	if err != nil {
		return err
	}
	m.Owner.Epoch = max(m.Owner.Seal.Epoch, lost.Epoch.Released())
	if _, err := r.regions.Cut(ctx, m, lost, rows, events); err != nil {
		return err
	}
	r.losing.cut[m.Slot].Store(uint64(lost.Epoch))
	return nil
}

// keptInDoubt returns what replaces a stored record that has not arrived with its slot, or nil if the import deletes it.
//
// After an incomplete failover, this may be the only record of a saga or workflow whose steps have run. It stays unless the journal
// has its decision. The other region may have continued it, so it waits for that region's record or for an operator.
func (r *Runner) keptInDoubt(ctx context.Context, in *imported, gid txn.Gid, stored []byte) (_ *record.Tx, encoded []byte, _ error) {
	if in.came.Lost == nil || !in.owner.MayLackCommits() {
		return nil, nil, nil
	}
	tx, err := record.Decode(stored)
	if err != nil {
		return nil, nil, fmt.Errorf("record of %q: %w", string(gid), err)
	}
	if !isOpenStepwise(&tx.State) {
		return nil, nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, arrivalsTimeout)
	defer cancel()
	switch decided, err := r.journal.Get(ctx, gid); {
	case err != nil:
		return nil, nil, fmt.Errorf("ask the journal for %q: %w", string(gid), err)
	case decided != nil:
		return nil, nil, nil
	}
	tx.PutInDoubt()
	encoded, err = tx.Encode()
	return tx, encoded, err
}
