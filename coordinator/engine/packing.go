package engine

import (
	"fmt"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// This file keeps the steps of waiting sagas and workflows encoded while many are open, which halves their memory.
//
// A packed entry's State lacks its steps, so nothing may decide, store or send from it. Core.step, Core.enqueue and every request
// that changes a transaction unpack it first, and entry.whole serves the readers.

// packed has the branches, workflow steps and timeline of an entry.
type packed struct {
	encoded []byte
	// nextAt has the due time of each action, which a record omits.
	nextAt []int64
}

// packing says when entries are packed.
type packing struct {
	// fromLive is the number of open transactions above which waiting ones are packed.
	fromLive int
	// idleMillis is the least time until a packed entry's next call.
	idleMillis int64
}

var defaultPacking = packing{fromLive: manyOpen, idleMillis: 5000}

// packIfWaiting packs an undecided saga or workflow that has nothing in progress, and nothing due soon.
func (c *Core) packIfWaiting(at int64, e *entry) {
	s := &e.tx.State
	if c.live <= c.packing.fromLive || e.packed != nil || !s.Mode.IsStepwise() || s.Phase.Decided() || s.InDoubt {
		return
	}
	isDueSoon := e.timer.at != 0 && e.timer.at < at+c.packing.idleMillis
	if isBusy := e.queued || e.noted || e.asked || len(e.waiting) > 0 || !c.Quiet(s.Gid); isBusy || isDueSoon {
		return
	}
	steps := record.Tx{State: txn.State{Gid: s.Gid, Mode: s.Mode, Phase: s.Phase, Branches: s.Branches, Steps: s.Steps}, Timeline: e.tx.Timeline}
	encoded, err := steps.EncodeReply()
	if err != nil {
		panic(fmt.Sprintf("encode %q: %v", s.Gid, err)) // The same state has been stored, so this is a bug.
	}
	e.packed = &packed{encoded: append([]byte(nil), encoded...), nextAt: make([]int64, len(s.Branches))}
	for i := range s.Branches {
		e.packed.nextAt[i] = s.Branches[i].One.NextAt
	}
	s.Branches, s.Steps, e.tx.Timeline = summaryOfSteps(s), nil, record.Timeline{}
}

// summaryOfSteps returns what a packed entry keeps of its branches, so that it is still found by its accounts, and listed as stuck.
func summaryOfSteps(s *txn.State) (kept []txn.Branch) {
	for i := range s.Branches {
		b := &s.Branches[i]
		mayBeStuck := b.One.Status == txn.OpPending && (b.One.Fails > 0 || s.Stopped)
		if mayBeStuck || b.Account != "" {
			kept = append(kept, txn.Branch{ID: b.ID, Account: b.Account, One: b.One})
		}
	}
	return kept
}

// whole returns the entry's record with its steps. It does not unpack the entry.
func (e *entry) whole() *record.Tx {
	if e.packed == nil {
		return &e.tx
	}
	steps, err := record.Decode(e.packed.encoded)
	if err != nil {
		panic(fmt.Sprintf("decode %q: %v", e.tx.State.Gid, err)) // This process has encoded it, so this is a bug.
	}
	tx := e.tx
	tx.State.Branches, tx.State.Steps, tx.Timeline = steps.State.Branches, steps.State.Steps, steps.Timeline
	for i, at := range e.packed.nextAt {
		tx.State.Branches[i].One.NextAt = at
	}
	return &tx
}

func (e *entry) unpack() {
	if e.packed != nil {
		e.tx, e.packed = *e.whole(), nil
	}
}

// eachEntry visits every transaction in memory that the journal does not have finished, in no order.
func (c *Core) eachEntry(visit func(*entry)) {
	for _, hs := range c.slots {
		if hs == nil {
			continue
		}
		for _, e := range hs.txs {
			if !e.journal {
				visit(e)
			}
		}
	}
}

// EachExceptWaiting is Each, but may skip undecided sagas and workflows. Reading many of those would delay every request.
func (c *Core) EachExceptWaiting(f func(Reply)) {
	c.eachEntry(func(e *entry) {
		if e.packed == nil {
			f(e.reply())
		}
	})
}
