package engine

import (
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// This file lets work that no client awaits share the next payment's requests: confirms, and the writes of finishes and deletes.
//
// It only delays that work, as a slow network would, and only for commits that are stored in both the arbiter and the region.
// A finish that is lost makes the next holder repeat the confirms, which take effect once.

// ShareWait is the longest that a call or a write waits for the next one.
const ShareWait = 250 * time.Millisecond

// PromptLabel, with any value, keeps a transaction's work from waiting. It is for holds that exclude other transactions.
const PromptLabel = "lockstep.prompt"

// CallFlusher sends the calls that wait because of Call.MayWait.
type CallFlusher interface{ Flush() }

// sharing is a Core's work that waits.
type sharing struct {
	// isOn means that traffic is steady, and that no slot is moving. holdsCalls extends it to confirms.
	isOn, holdsCalls bool
	// writes have waited since the time in since, in Unix milliseconds.
	writes []*entry
	since  int64
}

// share turns the waiting on or off.
func (c *Core) share(isOn bool) {
	if c.sharing.isOn && !isOn {
		c.releaseWrites()
		c.out.FlushCalls = true
	}
	c.sharing.isOn = isOn
}

// mayWait leaves out aborts, which release money that a client may need at once, and everything with a message.
func (c *Core) mayWait(e *entry) bool {
	s := &e.tx.State
	_, isPrompt := s.Labels[PromptLabel]
	if !c.sharing.isOn || isPrompt || e.slot.quiet || e.isAwaited || !c.isStrict(e.slot.n) {
		return false
	}
	isStoredTwice := e.arbitrated && e.tx.Decision.Seq != 0
	return isStoredTwice && s.Mode == txn.ModeTCC && s.Phase.Commit() && !slices.ContainsFunc(s.Branches, func(b txn.Branch) bool { return b.Message })
}

// offerCall marks a confirm that may wait. The answers to the decision have left, so a request that still waits needs the confirm.
func (c *Core) offerCall(e *entry, call *Call) {
	if c.sharing.holdsCalls && call.Native && call.Op == txn.OpConfirm && call.Attempt == 1 && len(e.waiting) == 0 && c.mayWait(e) {
		call.MayWait = true
		e.hasWaitingCalls = true
	}
}

// enqueueShared is enqueue for a write that nothing waits for.
func (c *Core) enqueueShared(at int64, e *entry) {
	if e.queued || !c.mayWait(e) {
		c.enqueue(e)
		return
	}
	if len(c.sharing.writes) == 0 {
		c.sharing.since = at
	}
	e.hasWaitingWrite = true
	c.sharing.writes = append(c.sharing.writes, e)
}

// hurry ends the waiting of a transaction that a client has asked for again.
func (c *Core) hurry(e *entry) {
	e.isAwaited = true
	if e.hasWaitingWrite && !e.journal {
		c.releaseWrites()
	}
	if e.hasWaitingCalls && !e.tx.State.Phase.Finished() {
		e.hasWaitingCalls = false
		c.out.FlushCalls = true
	}
}

func (c *Core) releaseWrites() {
	for _, e := range c.sharing.writes {
		if e.hasWaitingWrite && e.slot.txs[e.tx.State.Gid] == e {
			c.enqueue(e)
		}
	}
	c.sharing.writes = nil
}

// writesDueAt returns when the waiting writes leave alone, or 0 if there are none.
func (c *Core) writesDueAt() int64 {
	if len(c.sharing.writes) == 0 {
		return 0
	}
	return c.sharing.since + ShareWait.Milliseconds()
}

// hasStoreWrite reports whether the next batch would reach the store. A decision that is bound for the arbiter does not.
func (c *Core) hasStoreWrite() bool {
	return slices.ContainsFunc(c.dirty, func(hs *heldSlot) bool {
		return slices.ContainsFunc(hs.unsent, func(e *entry) bool { return !e.global() && !c.mustKeepOpen(e) })
	})
}

// mayShare reports whether waiting is likely to find company, and would delay no move and no shutdown.
func (r *Runner) mayShare() bool {
	now := time.Now()
	return r.regions != nil && r.writes.IsSteady(now) && now.Sub(time.UnixMilli(r.unsettledAt.Load())) >= settledAfter && !r.stopping.Load()
}
