package txn

import "slices"

// This file decides what a confirmed branch proves. It shows that a failed region has committed the gid, but not with which branches.

// ClientHoldsLabel marks a rebuilt transaction with a hold that a client's own try has made. Its value is "true".
const ClientHoldsLabel = "lockstep.client_holds"

// ProvenLabel marks a transaction in doubt that has a confirmed branch, and waits for the failed region's record. Its value is "true".
const ProvenLabel = "lockstep.commit_proven"

// rejectedLabel marks a transaction of which a participant has found a try invalid during a recovery. Its value is "true".
const rejectedLabel = "lockstep.rejected"

// noteRejected records that the request may differ from the one that a failed region has committed.
func (w *work) noteRejected() {
	if w.s.Labels[rejectedLabel] == "" {
		w.s.Labels = withLabel(w.s.Labels, rejectedLabel)
		w.touch()
		w.emit(Save{})
	}
}

// IsProven reports whether only a failed region's record, or an operator's commit, may end the doubt.
func (s *State) IsProven() bool { return s.InDoubt && s.Labels[ProvenLabel] != "" }

// mayExceedLostCommit reports whether a transaction in doubt may have a branch that the failed region's commit lacks.
func (w *work) mayExceedLostCommit() bool {
	switch s := &w.s; {
	case s.Mode != ModeTCC:
		return false
	case s.reconstructed(): // The client may have sent a try that it never registered.
		return s.Labels[ClientHoldsLabel] != ""
	case !s.AbortWithheld(): // The record comes from the failed region.
		return false
	case !s.isExecute(): // The client has begun it again, and no commit check has passed.
		return true
	case s.Labels[rejectedLabel] != "":
		return true
	}
	mayBeConserved := slices.ContainsFunc(w.s.Branches, func(b Branch) bool {
		hasWaitedForOthers := len(b.After) > 0 && b.One.Status == OpPending // Its service has had no chance to report.
		return b.Report.Changes != "" || hasWaitedForOthers
	})
	return mayBeConserved && !w.allForwardDone() || w.isUnbalanced()
}

func (w *work) isUnbalanced() bool { return w.allForwardDone() && Imbalance(w.s.Branches) != "" }

// awaitRecord stores the proof of a commit, and leaves the transaction in doubt.
func (w *work) awaitRecord() {
	if !w.s.IsProven() {
		w.s.Labels = withLabel(w.s.Labels, ProvenLabel)
		w.touch()
		w.emit(Save{})
	}
	w.emit(Answer{Accepted})
}
