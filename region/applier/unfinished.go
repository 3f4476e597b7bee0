package applier

import (
	"bytes"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

// Confirmed returns the calls that post the confirmed branches of an unfinished commit of slot n in this region.
// isComplete means that the finish will owe no others.
//
// decided is the journal's record, and progress is the owner's. The calls come only from the first, because a deposed owner
// may have branches that the decision lacks.
func (a *Applier) Confirmed(decided *record.Tx, progress *txn.State, n int) (calls []*engine.Call, isComplete bool) {
	confirmed := record.Tx{State: decided.State}
	confirmed.State.Branches = slices.Clone(decided.State.Branches)
	isComplete = true
	for i := range confirmed.State.Branches {
		b := &confirmed.State.Branches[i]
		b.Two.Status = txn.OpDone
		e := &effect{tx: &confirmed, branch: i}
		switch {
		case !a.effect(e, n):
		case e.call != nil && hasConfirmed(progress, b):
			calls = append(calls, e.call)
		default:
			isComplete = false
		}
	}
	return calls, isComplete
}

// hasConfirmed reports whether a home has answered the confirm of exactly this branch.
func hasConfirmed(progress *txn.State, decided *txn.Branch) bool {
	return progress.Phase.Commit() && slices.ContainsFunc(progress.Branches, func(b txn.Branch) bool {
		isSame := b.ID == decided.ID && b.Confirm == decided.Confirm && b.Account == decided.Account && bytes.Equal(b.Payload, decided.Payload)
		return isSame && b.Two.Status == txn.OpDone
	})
}
