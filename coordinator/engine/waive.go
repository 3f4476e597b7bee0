package engine

import (
	"context"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// WaiveCancels applies txn.WaiveCancels if this process drives the transaction. Read the transaction to learn whether it has finished.
func (r *Runner) WaiveCancels(ctx context.Context, gid txn.Gid) error {
	return r.Ask(ctx, func(c *Core, at int64) {
		if hs := c.slots[slot.Of(string(gid))]; hs != nil && hs.ready && !hs.still && hs.txs[gid] != nil {
			c.step(at, hs.txs[gid], txn.WaiveCancels{At: at, Epoch: hs.epoch}, nil)
		}
	})
}
