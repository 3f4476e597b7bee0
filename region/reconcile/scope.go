package reconcile

import (
	"slices"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// This file keeps a partial scan from closing findings about records that it has not read.

// scope is the part of a participant that a scan has read. A nil scope is all of it.
type scope struct {
	// accounts were compared with all their entries.
	accounts map[string]bool
	// changedSince, unless 0, limits the audit to the barrier rows written since then, and leaves out the invariants.
	changedSince int64
	// repairable means that earlier steps of the same pass have found drift with an automatic repair.
	repairable bool
}

func (s *scope) incremental() bool { return s != nil && s.changedSince != 0 }

// covers reports whether the scan would have found f again. Every scan reads all fences, blocks and open holds.
func (s *scope) covers(f *Finding) bool {
	switch {
	case s == nil:
		return true
	case f.Account != "" && f.Gid == "":
		return s.accounts[f.Account]
	case f.Account == "" && f.Gid != "":
		return !s.incremental()
	}
	return true
}

// repairable reports whether a participant has a finding with an automatic repair.
func (rep *ScanReport) repairable(participant string) bool {
	return slices.ContainsFunc(rep.Findings, func(f Finding) bool { return f.Participant == participant && f.Repair != "" })
}

// ofAccounts reports whether a finding comes from the comparison of a participant's whole books.
func ofAccounts(f *Finding) bool {
	return slices.Contains([]Class{AmountAltered, Compensating, PhantomEntry, CancelTwice}, f.Class)
}

// restIsOver reports whether a finding that stands for unlisted accounts is disproved: a full scan found only listed faults.
func (r *Scanner) restIsOver(rest *Finding, all []Finding) bool {
	faulty, checked := r.looked.faulty[messages.Place{Region: rest.Region, Participant: rest.Participant}]
	if !checked || r.looked.scopes[rest.Participant] != nil || !ofAccounts(rest) || rest.Of.To > 0 || rest.FoundMillis >= r.looked.begun {
		return false
	}
	isListed := map[string]bool{}
	for i := range all {
		if f := &all[i]; f.Rest == "" && f.Status != Repaired && f.Region == rest.Region && f.Participant == rest.Participant && ofAccounts(f) {
			isListed[subjectOf(f)] = true
		}
	}
	for subject, isFaulty := range faulty {
		if isFaulty && !isListed[subject] {
			return false
		}
	}
	return true
}
