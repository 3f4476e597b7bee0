package txn

import "slices"

// This file has an operator's commit of a transaction that a failover has rebuilt from its participants.
//
// Such a record knows its branches only by their ids. A hold that a client has made may belong to an altered repeat of the gid,
// and the failed region's record would later add the original's other branches to it. The commit therefore replaces the ids
// with the branches that the participants have stored, after a check that these balance. The record then counts as a
// client's balanced repeat: every region posts its version, and Supersedes decides what remains of the failed region's.

// RestoredLabel marks a rebuilt transaction that was committed with the payloads of its participants' entries. Its value is "true".
const RestoredLabel = "lockstep.restored"

// Restored has every branch that the surviving participants hold or have posted under a gid. The branches balance.
type Restored struct{ Branches []Branch }

// IsRestored reports whether a rebuilt transaction was committed with Restored branches.
func (s *State) IsRestored() bool { return s.Labels[RestoredLabel] != "" }

// AwaitsPayloads reports whether a transaction is in doubt, and knows its branches only by their ids.
func (s *State) AwaitsPayloads() bool { return s.InDoubt && s.reconstructed() }

// lacksRequest reports whether there is no request to compare a repeat with.
func (s *State) lacksRequest() bool { return s.reconstructed() || s.IsRestored() }

// restore replaces the branches of a transaction that AwaitsPayloads.
func (w *work) restore(branches []Branch) error {
	if !w.s.AwaitsPayloads() {
		return w.s.refuse(CodeUnchecked, "it has changed since it was checked, so nothing was decided; repeat the command")
	}
	for _, known := range w.s.Branches {
		if !slices.ContainsFunc(branches, func(b Branch) bool { return b.ID == known.ID }) {
			return w.s.refuse(CodeUnchecked, "branch %q was not checked, so nothing was decided; repeat the command", string(known.ID))
		}
	}
	w.s.Branches, w.owned = nil, true
	for _, b := range branches {
		if err := w.hasRoom(len(b.ID) + len(b.Confirm) + len(b.Cancel) + len(b.Payload)); err != nil {
			return err
		}
		b.One, b.Two = OpState{Status: OpDone}, OpState{}
		w.s.Branches = append(w.s.Branches, b)
	}
	for _, label := range []string{RestoredLabel, BalancedLabel, MayRepeatLabel} {
		w.s.Labels = withLabel(w.s.Labels, label)
	}
	// Supersedes is false for a record with this label, also in older releases, and both versions would then be posted.
	delete(w.s.Labels, RebuiltLabel)
	return nil
}
