package engine

import (
	"context"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// A transaction that was rebuilt from its participants ends its branches at txn.SettlePath, which a participant need not serve.
// Once the failed region returns the original record, the pending calls use that record's addresses and payloads instead.
//
// Only the address changes. The decision is the owner's, and both addresses share the branch's barrier row, so it ends once.
// A decided record is immutable, so the original is kept in memory. The failed region keeps its copy and offers it again
// until the calls have ended, which covers a restart of the owner.

// NeedsOriginal returns a rebuilt branch whose pending call uses the original record, or nil.
func NeedsOriginal(rebuilt, original *txn.State) *txn.Branch {
	for i := range rebuilt.Branches {
		if b := &rebuilt.Branches[i]; b.Two.Status == txn.OpPending && originalOf(original, b) != nil {
			return b
		}
	}
	return nil
}

// readdress retries the calls of a decided transaction that need the original record.
func (c *Core) readdress(at int64, e *entry, original txn.State) {
	if NeedsOriginal(&e.tx.State, &original) == nil {
		return
	}
	e.original = &original
	if !e.tx.State.Stopped {
		c.step(at, e, txn.Retry{At: at, Epoch: e.slot.epoch}, nil)
	}
}

// originalOf returns the original of a rebuilt branch, or nil.
func originalOf(original *txn.State, b *txn.Branch) *txn.Branch {
	if original == nil || original.Mode != txn.ModeTCC || !strings.HasSuffix(b.Confirm, txn.SettlePath) {
		return nil
	}
	for i, o := range original.Branches {
		if o.ID == b.ID && !o.Message && !strings.HasSuffix(o.Confirm, txn.SettlePath) {
			return &original.Branches[i]
		}
	}
	return nil
}

// useOriginal redirects the confirm or cancel of a rebuilt branch.
func (c *Call) useOriginal(original *txn.State, rebuilt *txn.Branch) {
	b := originalOf(original, rebuilt)
	if b == nil {
		return
	}
	c.URL = b.Cancel
	if c.Op == txn.OpConfirm {
		c.URL = b.Confirm
	}
	c.Payload = b.Payload
	c.Account = b.Account
	c.Protocol = original.Opt.Protocol
	c.Headers = original.Opt.Headers
	c.Timeout = original.RequestTimeout()
	c.Native = original.Digest != ""
	if b.UseResults {
		for _, i := range b.After {
			c.Results = append(c.Results, BranchResult{Branch: original.Branches[i].ID, Body: original.Branches[i].Result})
		}
	}
}

// RebuiltInDoubt returns this process's rebuilt transactions that are still in doubt although their slots are not recovering.
// Each has the value of its txn.RebuiltEpochLabel.
func (r *Runner) RebuiltInDoubt(ctx context.Context) (map[txn.Gid]string, error) {
	epochs := map[txn.Gid]string{}
	err := r.Ask(ctx, func(c *Core, _ int64) {
		for n, hs := range c.slots {
			if hs == nil || !hs.rebuilt || !hs.ready || c.isRecovering(n) {
				continue
			}
			hs.rebuilt = false
			for gid, e := range hs.txs {
				if s := &e.tx.State; s.IsRebuiltInDoubt() {
					epochs[gid], hs.rebuilt = s.Labels[txn.RebuiltEpochLabel], true
				}
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return epochs, nil
}
