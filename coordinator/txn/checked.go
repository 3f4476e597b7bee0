package txn

import (
	"crypto/sha256"
	"fmt"
	"slices"
)

// This file has what the checks of a client's commit, and the release of stray holds, need to know about a transaction's branches.

// resolvedLabel marks a client-driven transaction that was committed because a failed region had committed it.
const resolvedLabel = "lockstep.resolved"

// BalancedLabel says that a client's commit conserves its quantities without any further branch. The commit check puts it in a
// Submit, and the transaction keeps it only while its slot is recovering from a failover. Its value is "true".
const BalancedLabel = "lockstep.balanced"

// MayRepeatLabel marks a TCC transaction whose gid may have run before, in a region that has lost its record. Its commit is compared with
// that region's postings, even if the region has been given up, and its calls are marked as possible repeats. Its value is "true".
const MayRepeatLabel = "lockstep.may_repeat"

// AsPossibleRepeat adds MayRepeatLabel to an event that begins a TCC transaction. It returns any other event unchanged.
func AsPossibleRepeat(event Event) Event {
	mark := func(sp Spec) Spec {
		if sp.Mode == ModeTCC {
			sp.Labels = withLabel(sp.Labels, MayRepeatLabel)
		}
		return sp
	}
	switch e := event.(type) {
	case Prepare:
		e.Spec = mark(e.Spec)
		return e
	case Execute:
		e.Spec = mark(e.Spec)
		return e
	}
	return event
}

// MayRepeat reports whether the transaction has MayRepeatLabel.
func (s *State) MayRepeat() bool { return s.Labels[MayRepeatLabel] != "" }

// ComparedLabel, in a Submit, says that the commit check knew of the slot's failover, and has compared the branches with those
// that the failed region has posted. It is not stored.
const ComparedLabel = "lockstep.compared"

// HomesLabel, in a Submit or an Execute, has the epochs of the account slots that were read for it, as SLOT:EPOCH separated by spaces. It is not stored.
const HomesLabel = "lockstep.homes"

// BranchDigest identifies the registered branches. It is the value for Spec.Checked.
func (s *State) BranchDigest() string {
	sum := sha256.New()
	for i := range s.Branches {
		b := &s.Branches[i]
		sum.Write(fmt.Appendf(nil, "%q %q %q %q %q\n", b.ID, b.Confirm, b.Cancel, b.Account, b.Payload))
	}
	return string(sum.Sum(nil))
}

// MayLackBranches reports whether the transaction may need branches that only a failed region's record has.
func (s *State) MayLackBranches() bool {
	return s.reconstructed() || s.Labels[RebuiltLabel] != "" || s.Labels[resolvedLabel] != ""
}

// markResolved must precede the commit of a transaction in doubt. An Execute has all of its branches from the start.
func (w *work) markResolved() {
	if w.s.Mode != ModeTCC || w.s.isExecute() || w.s.IsRestored() || w.s.MayLackBranches() {
		return
	}
	w.s.Labels = withLabel(w.s.Labels, resolvedLabel)
}

func (s *State) isExecute() bool {
	return s.Mode == ModeTCC && slices.ContainsFunc(s.Branches, func(b Branch) bool { return b.Try != "" })
}

// admitRecoveringCommit must precede a client's commit. If the client has repeated its begin after a failover, the failed region
// may have branches that this record lacks, and that no commit check has seen.
func (w *work) admitRecoveringCommit(sp *Spec) error {
	switch {
	case !w.recovering || w.s.Mode != ModeTCC:
	case !slices.ContainsFunc(w.s.Branches, func(b Branch) bool { return !b.Message }):
		return w.s.refuse(CodeInDoubt, "it is in doubt: it has no branches here, and a failed region may have some, so nothing was decided; "+
			"register its branches again, or repeat the commit after that region has recovered")
	case sp.Checked != "" && sp.Labels[ComparedLabel] == "":
		return w.s.refuse(CodeUnchecked, "its slot was failed over while its commit was checked; repeat the commit")
	case sp.Labels[BalancedLabel] != "":
		w.s.Labels = withLabel(w.s.Labels, BalancedLabel)
	}
	return nil
}
