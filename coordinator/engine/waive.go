package engine

import (
	"context"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// WaiveCancels applies txn.WaiveCancels if this process drives the transaction. Read the transaction to learn whether it has finished.
//
// Deprecated: It depends on the text of a participant's error. Use WaiveCancelsOf.
func (r *Runner) WaiveCancels(ctx context.Context, gid txn.Gid) error {
	return r.waive(ctx, gid, txn.WaiveCancels{})
}

// WaiveCancelsOf ends the cancels of branches that are known to be confirmed, if this process drives the transaction.
// Read the transaction to learn whether it has finished.
func (r *Runner) WaiveCancelsOf(ctx context.Context, gid txn.Gid, confirmed []txn.BranchID) error {
	for _, id := range confirmed {
		if err := r.waive(ctx, gid, txn.WaiveCancels{Inspected: true, Confirmed: id}); err != nil {
			return err
		}
	}
	return r.waive(ctx, gid, txn.WaiveCancels{Inspected: true}) // This makes the other cancels due.
}

func (r *Runner) waive(ctx context.Context, gid txn.Gid, e txn.WaiveCancels) error {
	return r.Ask(ctx, func(c *Core, at int64) {
		if hs := c.slots[slot.Of(string(gid))]; hs != nil && hs.ready && !hs.still && hs.txs[gid] != nil {
			e.At, e.Epoch = at, hs.epoch
			c.step(at, hs.txs[gid], e, nil)
		}
	})
}
