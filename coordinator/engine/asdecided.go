package engine

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

const (
	// contradictedLimit bounds how long a takeover waits for the journal, for all its slots together, and contradictedRest is how long the journal
	// is not asked when that is over: it may be away or slow, and payments do not wait for it.
	contradictedLimit = 2 * time.Second
	contradictedRest  = 10 * time.Second
)

// asDecided leaves out the transactions of a slot whose records say otherwise than the journal's decisions: somebody has changed them
// behind our backs (D15), and to drive one would undo what its client was told. Like one that cannot be read it stays in the store
// until a retry puts the decision back. asked is how long the journal was asked for all slots of the takeover. Its error is that of a process
// that ends.
func (r *Runner) asDecided(ctx context.Context, n int, txs []*record.Tx, asked *atomic.Int64) ([]*record.Tx, error) {
	now := time.Now().UnixMilli()
	if len(txs) == 0 || now < r.journalAway.Load() {
		return txs, nil
	}
	closed := make(map[txn.Gid][]byte, len(txs))
	for _, tx := range txs {
		closed[tx.State.Gid] = tx.Closed
	}
	// Slots are read side by side: each question has its part of what is left.
	begun := time.Now()
	jctx, cancel := context.WithTimeout(ctx, contradictedLimit-time.Duration(asked.Load())/loadsAtOnce)
	against, err := r.journal.Contradicted(jctx, closed)
	cancel()
	asked.Add(int64(time.Since(begun)))
	if err != nil {
		if !r.known.isDown(n) { // Such a database fails at once, and the others can still be asked.
			r.journalAway.Store(now + contradictedRest.Milliseconds())
		}
		r.cfg.Log.Warn("resuming records without checking the journal's decisions", "slot", n, "transactions", len(txs), "err", err)
		return txs, nil
	}
	if len(against) == 0 {
		return txs, nil
	}
	for _, gid := range against {
		r.cfg.Log.Error("a record contradicts its decision in the journal: it stays in the store and is not driven", "gid", gid, "slot", n)
	}
	txs = slices.DeleteFunc(txs, func(tx *record.Tx) bool { return slices.Contains(against, tx.State.Gid) })
	return txs, r.Ask(ctx, func(c *Core, _ int64) {
		for _, gid := range against {
			c.Poison(gid)
		}
	})
}
