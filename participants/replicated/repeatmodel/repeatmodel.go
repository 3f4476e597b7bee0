// Package repeatmodel gives a simulated participant the verdict that package replicated reaches on a repeated call.
// It exists for the simulator in chaos/sim, which cannot import the SDK's internal packages.
package repeatmodel

import (
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/repeat"
)

// Branch is what a small, uncompacted account has of one branch. The zero value is a branch that it has never seen.
type Branch struct {
	// Entry is "pending", "posted" or "voided", or "" if the branch has none.
	Entry string
	// HasOutcome means that the barrier has the branch's confirm. IsEntryLost means that it is posted, but its entry was deleted.
	HasOutcome, IsEntryLost bool
}

// Runs reports whether a call holds or posts the branch, and otherwise whether that is because the branch is cancelled.
func Runs(call *barrier.Call, b Branch) (runs, isCancelled bool) {
	facts := repeat.Facts{Fingerprint: 1, IsSmall: true, HasOutcome: b.HasOutcome, LostHold: repeat.No, History: repeat.History{Source: repeat.Fresh}}
	switch b.Entry {
	case "pending":
		facts.Entry = repeat.Held
	case "posted":
		facts.Entry = repeat.Posted
	case "voided":
		facts.Entry = repeat.Voided
	}
	if b.IsEntryLost {
		facts.History.Lost = repeat.Loss{Sum: facts.Fingerprint, Count: 1}
	}
	verdict := repeat.Decide(repeat.Of(call), facts)
	return verdict == repeat.Proceed, verdict == repeat.Cancelled
}
