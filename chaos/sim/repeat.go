package sim

import (
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/replicated/repeatmodel"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// This file lets the SDK's own verdict on repeats choose whether a bank runs a try or an apply.

var (
	tryCall   = &barrier.Call{Op: barrier.OpTry}
	applyCall = &barrier.Call{Op: barrier.OpConfirm, Apply: true, Resent: true}
)

// runs is repeatmodel.Runs. row is nil if the bank has never seen the branch.
func (b *bank) runs(call *barrier.Call, row *barrierRow) (runs, isCancelled bool) {
	var branch repeatmodel.Branch
	switch {
	case row == nil:
	case row.state == rowTried:
		branch.Entry = protocol.Pending
	case row.state != rowConfirmed:
		branch.Entry = protocol.Voided
	default:
		branch = b.posting(row)
	}
	return repeatmodel.Runs(call, branch)
}

// posting returns what is left of a posted branch. Barrier rows stop a repeat as an outcome line does.
func (b *bank) posting(row *barrierRow) (left repeatmodel.Branch) {
	rules := b.w.opt.Rules
	left.HasOutcome = !row.replaced || row.hasOutcome() && !rules.RepeatIgnoresOutcome
	left.IsEntryLost = row.lost == LostEntry
	if !left.IsEntryLost && !rules.RepeatIgnoresEntry {
		left.Entry = protocol.Posted
	}
	return left
}
