package sim

import (
	"github.com/lockstep-tx/lockstep/internal/repeat"
	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// This file lets the product's repeat.Decide choose whether a bank runs a try or an apply.

var (
	tryDelivery   = repeat.Of(&barrier.Call{Op: barrier.OpTry})
	applyDelivery = repeat.Of(&barrier.Call{Op: barrier.OpConfirm, Apply: true, Resent: true})
)

// decide returns the verdict on a delivery. row is nil if the bank has never seen the branch.
// Every account is small and uncompacted, and no hold is ever lost, so all facts are known at once.
func (b *bank) decide(d repeat.Delivery, row *barrierRow) repeat.Verdict {
	facts := repeat.Facts{Fingerprint: 1, IsSmall: true, LostHold: repeat.No, History: repeat.History{Source: repeat.Fresh}}
	switch {
	case row == nil:
	case row.state == rowTried:
		facts.Entry = repeat.Held
	case row.state != rowConfirmed:
		facts.Entry = repeat.Voided
	default:
		b.addPosting(&facts, row)
	}
	return repeat.Decide(d, facts)
}

// addPosting adds what is left of a posted branch. Barrier rows stop a repeat as an outcome line does.
func (b *bank) addPosting(facts *repeat.Facts, row *barrierRow) {
	rules := b.w.opt.Rules
	facts.HasOutcome = !row.replaced || row.hasOutcome() && !rules.RepeatIgnoresOutcome
	switch {
	case row.lost == LostEntry:
		facts.History.Lost = repeat.Loss{Sum: facts.Fingerprint, Count: 1}
	case !rules.RepeatIgnoresEntry:
		facts.Entry = repeat.Posted
	}
}
