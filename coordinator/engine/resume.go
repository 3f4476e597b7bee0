package engine

import (
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// This file ends the doubt about a global saga or workflow after an incomplete failover. The doubt itself is no reason
// to abort one, because an irreversible step may have run.

// awaitsResume reports whether a saga or workflow in doubt continues when its slot's recovery ends.
//
// By then every failed region has handed its decisions back, so nobody has decided it. A KeptEpoch shows that the arbiter has stored
// the record since its last restore, so the record has every step that was sent. A record without one waits for an operator.
func (e *entry) awaitsResume() bool {
	s := &e.tx.State
	return s.InDoubt && !s.AbortWithheld() && s.IsKeptStepwise() && e.tx.KeptEpoch != 0
}

// resume continues a transaction as after a restart. The next holder would resume it too, so only a stop needs a Save; see entry.isUnconfirmed.
func (c *Core) resume(at int64, e *entry) {
	e.tx.State.InDoubt = false
	e.tx.State = c.restarted(at, e.tx.State)
	given(&e.tx.State)
	if e.isUnconfirmed() && e.tx.State.Stopped {
		c.perform(at, e, []txn.Effect{txn.Save{}})
	}
	c.timers.set(e, txn.NextWake(&e.tx.State))
	c.packIfWaiting(at, e)
}

// keepReturned takes a failed region's undecided record in place of one that the arbiter's restore has lost or outdated.
// Another region may have gone further, or ended it, and nothing here can show that. It therefore stays in doubt for an operator.
func (c *Core) keepReturned(at int64, e *entry, theirs *record.Tx) {
	if isAtLeastAsFar := len(theirs.State.Steps) >= len(e.tx.State.Steps); isAtLeastAsFar {
		e.tx.State = txn.Reloaded(theirs.State)
	}
	e.tx.State.Opt.Durability = txn.Global // The failed region may have died while it made the transaction global.
	e.tx.State.Epoch, e.tx.State.InDoubt, e.tx.KeptEpoch = e.slot.epoch, true, 0
	e.isInherited = true
	given(&e.tx.State)
	c.perform(at, e, []txn.Effect{txn.Save{}, txn.Answer{Milestone: txn.Accepted}})
}
