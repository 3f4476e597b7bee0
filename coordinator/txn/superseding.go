package txn

import (
	"bytes"
	"slices"
)

// This file chooses what is posted if the owner of a slot has committed a gid of which a failed region has a record too.

// IsSelfContained reports whether a transaction is known to need no further branch.
func (s *State) IsSelfContained() bool { return s.isExecute() || s.Labels[BalancedLabel] != "" }

// Supersedes reports whether the further branches of a failed region's record must be cancelled, and not added to this commit.
//
// If that record is undecided, nothing shows that they were tried, or that they balance. If it is a commit that the client has
// repeated with other branches, adding them would charge twice, or credit twice for one debit.
func (s *State) Supersedes(lost *State) bool {
	switch {
	case !s.Phase.Commit(), s.reconstructed(), s.Labels[RebuiltLabel] != "":
		return false
	case !lost.Phase.Commit(): // A client can continue only a transaction whose tries it sends itself.
		return s.IsSelfContained() || lost.isExecute()
	}
	// A restored payload has the participant's encoding, so only the participant can compare it with the client's.
	comparesPayloads := s.IsSelfContained() && !s.IsRestored()
	return slices.ContainsFunc(s.Branches, func(own Branch) bool {
		i := lost.branch(own.ID)
		return !own.Message && (i < 0 || comparesPayloads && !own.postsLike(&lost.Branches[i]))
	})
}

// postsLike may take equivalent branches for different ones. A self-contained commit is whole in either case.
func (b *Branch) postsLike(other *Branch) bool {
	return b.Confirm == other.Confirm && b.Account == other.Account && bytes.Equal(b.Payload, other.Payload)
}

// WithLost returns the record to post from. Every sender of a failed region's branches must use it, so that no id is posted
// in two versions, and no superseded branch at all. The result is read-only.
func (s *State) WithLost(lost *State) *State {
	switch {
	case !s.Phase.Commit() || s.Mode != ModeTCC || s.reconstructed():
		return lost
	case s.Supersedes(lost):
		return s
	}
	merged := *lost
	merged.Branches = slices.Clone(lost.Branches)
	for _, own := range s.Branches {
		if i := lost.branch(own.ID); i >= 0 {
			b := &merged.Branches[i]
			b.Confirm, b.Cancel, b.Account, b.Payload = own.Confirm, own.Cancel, own.Account, own.Payload
		}
	}
	return &merged
}

// OtherVersionOf returns this commit's branch with the id of a failed region's branch, or nil if it has none that may differ.
func (s *State) OtherVersionOf(lost *Branch) *Branch {
	i := s.branch(lost.ID)
	if i < 0 || s.Mode != ModeTCC || !s.Phase.Commit() || s.reconstructed() || s.AsDecided(i).postsLike(lost) {
		return nil
	}
	return &s.Branches[i]
}
