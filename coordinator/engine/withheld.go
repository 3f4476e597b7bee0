package engine

import (
	"context"
	"errors"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file keeps the transactions whose abort waits for a failed region's recovery; see txn.State.AbortWithheld.

// recovering may lag behind the arbiter. That only delays aborts: a slot is held after its failover is known.
func (r *Runner) recovering(n int) bool {
	owner, _ := r.owner(n)
	return owner.MayLackCommits()
}

func (c *Core) isRecovering(n int) bool { return c.recovering != nil && c.recovering(n) }

// duringRecovery marks the events that can decide a transaction, or make it give up.
func duringRecovery(ev txn.Event) txn.Event {
	switch e := ev.(type) {
	case txn.Reply:
		e.Recovering = true
		return e
	case txn.Tick:
		e.Recovering = true
		return e
	case txn.Abort:
		e.Recovering = true
		return e
	case txn.Submit:
		e.Recovering = true
		return e
	case txn.Correct:
		e.Recovering = true
		return e
	case txn.Retry:
		e.Recovering = true
		return e
	}
	return ev
}

// doubtUnknown turns the refusal to continue an unknown gid into "in doubt": the failed region may have committed it.
func doubtUnknown(ev txn.Event, err error) error {
	switch ev.(type) {
	case txn.Submit, txn.EndWorkflow, txn.Abort, txn.Register:
		if refusal, ok := errors.AsType[*txn.Error](err); ok && refusal.Code == txn.CodeNotFound {
			return &txn.Error{Code: txn.CodeInDoubt, Gid: refusal.Gid,
				Text: "it is in doubt: it is unknown here, and a failed region may have committed it; repeat the request after that region has recovered"}
		}
	}
	return err
}

// withhold answers the waiting clients with "in doubt" once that state is durable.
func (c *Core) withhold(e *entry) {
	e.slot.withheld = true
	for _, p := range e.waiting {
		c.refuse(e, p, e.tx.State.InDoubtError())
	}
	e.waiting = nil
}

// endDoubts aborts the withheld transactions of recovered slots, and resumes their sagas and workflows.
// A decision of the failed region would have ended them by now.
func (c *Core) endDoubts(at int64) {
	for n, hs := range c.slots {
		if hs == nil || !hs.withheld || !hs.ready || hs.still || c.isRecovering(n) {
			continue
		}
		hs.withheld = false
		for _, e := range hs.txs {
			if e.tx.State.AbortWithheld() && !e.tx.State.IsProven() {
				c.step(at, e, txn.Resolve{At: at, Epoch: hs.epoch, Reason: e.tx.State.Reason}, nil)
			} else if e.awaitsResume() {
				c.resume(at, e)
			}
		}
	}
}

// endDoubts follows the recovery of slots until ctx ends. The ticker covers slots that are loaded after their recovery.
func (r *Runner) endDoubts(ctx context.Context) {
	for {
		changed := r.regions.Changed()
		r.inbox.put(do((*Core).endDoubts))
		select {
		case <-changed:
		case <-time.After(clock.UntilTick(time.Second)):
		case <-ctx.Done():
			return
		}
	}
}

// Withheld returns the branches, which are read-only, of this process's transactions whose abort is withheld.
func (r *Runner) Withheld(ctx context.Context) (map[txn.Gid][]txn.Branch, error) {
	out := map[txn.Gid][]txn.Branch{}
	err := r.Ask(ctx, func(c *Core, _ int64) {
		for _, hs := range c.slots {
			if hs == nil || !hs.withheld {
				continue
			}
			for gid, e := range hs.txs {
				if e.tx.State.AbortWithheld() {
					out[gid] = e.tx.State.Branches
				}
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// NoteAltered records that another request was committed under the gid of a withheld abort. The end of the recovery then
// does not release that abort, which would hide the other request's postings.
func (r *Runner) NoteAltered(ctx context.Context, gid txn.Gid) error {
	var unready error
	err := r.Ask(ctx, func(c *Core, at int64) {
		hs := c.slots[slot.Of(string(gid))]
		if hs == nil || !hs.ready || hs.still {
			unready = ErrUnavailable
			return
		}
		if e := hs.txs[gid]; e != nil && e.tx.State.Mode == txn.ModeTCC && e.tx.State.AbortWithheld() {
			c.step(at, e, txn.Resolve{At: at, Epoch: hs.epoch, Reason: e.tx.State.Reason, OnlyProof: true}, nil)
		}
	})
	if err != nil {
		return err
	}
	return unready
}
