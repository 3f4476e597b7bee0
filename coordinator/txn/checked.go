package txn

import (
	"crypto/sha256"
	"fmt"
	"slices"
)

// This file has what the checks of a client's commit, and the release of stray holds, need to know about a transaction's branches.

// resolvedLabel marks a client-driven transaction that was committed because a failed region had committed it.
const resolvedLabel = "lockstep.resolved"

// BranchDigest identifies the registered branches. It is the value for Spec.Checked.
func (s *State) BranchDigest() string {
	sum := sha256.New()
	for i := range s.Branches {
		b := &s.Branches[i]
		sum.Write(fmt.Appendf(nil, "%q %q %q %q %q\n", b.ID, b.Confirm, b.Cancel, b.Account, b.Payload))
	}
	return string(sum.Sum(nil))
}

// MayLackBranches reports whether a failed region may have committed the transaction with branches that this record lacks.
func (s *State) MayLackBranches() bool {
	return s.reconstructed() || s.Labels[RebuiltLabel] != "" || s.Labels[resolvedLabel] != ""
}

// markResolved must precede the commit of a transaction in doubt. An Execute has all of its branches from the start.
func (w *work) markResolved() {
	isExecute := slices.ContainsFunc(w.s.Branches, func(b Branch) bool { return b.Try != "" })
	if w.s.Mode != ModeTCC || isExecute || w.s.MayLackBranches() {
		return
	}
	w.s.Labels = withLabel(w.s.Labels, resolvedLabel)
}
