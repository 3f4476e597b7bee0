package engine

import (
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// This file ends the doubt about a global saga or workflow after an incomplete failover. It never aborts one, because an
// irreversible step may have run.

// awaitsResume reports whether a saga or workflow in doubt continues when its slot's recovery ends.
//
// By then every failed region has handed its decisions back, so nobody has decided it. A KeptEpoch shows that the arbiter has stored
// the record since its last restore, so the record has every step that was sent. A record without one waits for an operator.
func (e *entry) awaitsResume() bool {
	s := &e.tx.State
	return s.InDoubt && !s.AbortWithheld() && s.IsKeptStepwise() && e.tx.KeptEpoch != 0
}

// resume continues a transaction as after a restart. It needs no Save, because the next holder would resume it too.
func (c *Core) resume(at int64, e *entry) {
	e.tx.State.InDoubt = false
	e.tx.State = c.restarted(at, e.tx.State)
	given(&e.tx.State)
	c.timers.set(e, txn.NextWake(&e.tx.State))
	c.packIfWaiting(at, e)
}

// mustKeepReturned reports whether a returned record is an undecided global saga or workflow that the owner may have lost.
func (c *Core) mustKeepReturned(e *entry, theirs *record.Tx) bool {
	return theirs.State.IsKeptStepwise() && (e.tx.State.InDoubt || c.isRecovering(e.slot.n))
}

// keepReturned takes a failed region's undecided record in place of one that the arbiter's restore has lost or outdated.
// Another failed region may have gone further, so it stays in doubt until the recovery ends.
func (c *Core) keepReturned(at int64, e *entry, theirs *record.Tx) {
	gid := e.tx.State.Gid
	e.tx.State = txn.MaybeOutdated(txn.Reloaded(theirs.State))
	e.tx.State.Gid, e.tx.State.Epoch, e.tx.State.InDoubt = gid, e.slot.epoch, true
	e.isInherited, e.slot.withheld = true, true
	given(&e.tx.State)
	c.perform(at, e, []txn.Effect{txn.Save{}, txn.Answer{Milestone: txn.Accepted}})
}
