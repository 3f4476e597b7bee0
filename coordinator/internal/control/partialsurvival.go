package control

import (
	"fmt"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/place"
)

// This file reports the accounts and participants that a deployment does not fully protect, although its regions are current.

const (
	waitingRunbook = "reference/sidecar-tables.md#waiting-rows"
	// waitingRows is the name of their issue's part.
	waitingRows = "waiting rows"
)

// except lowers a positive verdict if a region has an unusable participant, damaged accounts or waiting rows.
func (s *Survival) except(regions []Region) {
	exceptions := s.exceptions
	for _, r := range regions {
		var damaged []place.AccountProblem
		for _, p := range r.Blocked {
			if isDamageBlock(p) {
				damaged = append(damaged, p)
			}
		}
		if len(damaged) > 0 {
			exceptions = append(exceptions, fmt.Sprintf("%s cannot take over these damaged accounts: %s", r.Region, accountNames(damaged)))
		}
		if len(r.Waiting) > 0 {
			exceptions = append(exceptions, fmt.Sprintf("SQL in %s rejects the rows of these accounts, which stay usable: %s", r.Region, accountNames(r.Waiting)))
		}
	}
	if s.Survives && len(exceptions) > 0 {
		s.Survives, s.Partly, s.Why = false, true, strings.Join(exceptions, "; ")
	}
}

// isUnused reports whether the coordinators have recently called other participants, but not this one. s may be nil.
func (s *Survival) isUnused(participant string) bool {
	if s == nil {
		return false
	}
	hasTraffic := false
	for _, h := range s.view.Regions {
		for _, report := range h.Reports {
			if report.Usage[participant] > 0 {
				return false
			}
			hasTraffic = hasTraffic || len(report.Usage) > 0
		}
	}
	return hasTraffic
}

// explainsAsUnused is explains for a participant that no request needs. It must not take the blame for another fault's effects.
func explainsAsUnused(participant, effect Part) bool {
	return effect.Name == participant.Name || effect.Kind == partVerification
}

func accountNames(problems []place.AccountProblem) string {
	return text.First(problems, func(p place.AccountProblem) string { return text.Escape(p.Participant + "/" + p.Account) })
}

func (l *issueList) addWaitingRows(r *Region) {
	if len(r.Waiting) == 0 {
		return
	}
	first := r.Waiting[0]
	l.add(rankReplicas, waitingRunbook, Action{Kind: ShowStatus, Note: "after you have removed the cause"}, "SQL in %s rejects the rows of %d accounts, which stay usable; the first is %s: %s",
		r.Region, len(r.Waiting), accountNames(r.Waiting[:1]), text.Escape(text.Shorten(first.Cause, 300))).Part = Part{Kind: partReplicas, Region: r.Region, Name: waitingRows}
}
