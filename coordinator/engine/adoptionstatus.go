package engine

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// AdoptionStatus says which of a coordinator's slots have usable accounts. A slot in neither map is held elsewhere or not tried yet.
type AdoptionStatus struct {
	// Adopted has the epoch at which all participants adopted each slot.
	Adopted map[int]slot.Epoch `json:"adopted"`
	// Failed has the cause for each slot whose last adoption failed.
	Failed map[int]string `json:"failed"`
	// Running lists the slots whose adoption is in progress.
	Running []int `json:"running,omitempty"`
	// AtRisk lists the adopted slots whose at-risk policy has not been lifted.
	AtRisk []int `json:"at_risk,omitempty"`
	// Skipped names the databases that were not asked, because they are unusable.
	Skipped []string `json:"skipped,omitempty"`
	// AdoptedByOthers has the epoch of each slot in Failed that all other databases have adopted. AtRisk covers these slots too.
	AdoptedByOthers map[int]slot.Epoch `json:"adopted_by_others,omitempty"`
}

// Without returns the status in which some databases do not count.
func (s AdoptionStatus) Without(databases []string) AdoptionStatus {
	if slices.ContainsFunc(s.Skipped, func(name string) bool { return !slices.Contains(databases, name) }) || len(s.AdoptedByOthers) == 0 {
		return s
	}
	adopted, failed := map[int]slot.Epoch{}, maps.Clone(s.Failed)
	maps.Copy(adopted, s.Adopted)
	for n, epoch := range s.AdoptedByOthers {
		adopted[n] = epoch // Adopted may have an older epoch, from before a database became unusable.
		delete(failed, n)
	}
	s.Adopted, s.Failed = adopted, failed
	return s
}

// SkippedError is the error of a Regions.Adopt that has not asked some databases.
type SkippedError struct {
	Databases []string
	// Others is the error of the remaining ones, or nil.
	Others error
}

func (e *SkippedError) Error() string {
	return errors.Join(fmt.Errorf("the database of %s is unusable", strings.Join(e.Databases, " and ")), e.Others).Error()
}

// noteSkipped adds the slots that only the skipped databases lack. It returns those among them that previous does not have.
func (s *AdoptionStatus) noteSkipped(moves []Move, skipped *SkippedError, losses map[int]bool, previous AdoptionStatus) (arrived []int) {
	s.Skipped = slices.Compact(slices.Sorted(slices.Values(append(s.Skipped, skipped.Databases...))))
	for _, m := range moves {
		if adoptionFailure(skipped.Others, m.Slot) != nil {
			continue
		}
		if s.AdoptedByOthers == nil {
			s.AdoptedByOthers = map[int]slot.Epoch{}
		}
		s.AdoptedByOthers[m.Slot] = m.Owner.Epoch
		if atLoss(m.Owner, losses) {
			s.AtRisk = append(s.AtRisk, m.Slot)
		}
		if previous.AdoptedByOthers[m.Slot] != m.Owner.Epoch {
			arrived = append(arrived, m.Slot)
		}
	}
	return arrived
}

// noteAdopted adds a slot's last complete adoption. A later one by the usable databases says whether it is still at risk.
func (s *AdoptionStatus) noteAdopted(n int, epoch slot.Epoch, isAtRisk bool) {
	s.Adopted[n] = epoch
	if _, hasLaterOne := s.AdoptedByOthers[n]; isAtRisk && !hasLaterOne {
		s.AtRisk = append(s.AtRisk, n)
	}
}

// AdoptionStatus returns the result of the last round of adoptions. Its maps are read-only.
func (r *Runner) AdoptionStatus() AdoptionStatus {
	if status := r.adoption.Load(); status != nil {
		return *status
	}
	return AdoptionStatus{}
}

// reportRunning marks a round's slots until its result replaces the status.
func (r *Runner) reportRunning(moves []Move) {
	status := r.AdoptionStatus()
	status.Running = slotsOf(moves)
	r.adoption.Store(&status)
}

// AdoptionError is a failure of Regions.Adopt that affects only one slot.
type AdoptionError struct {
	Participant string
	Slot        int
	Err         error
}

func (e *AdoptionError) Error() string {
	return fmt.Sprintf("participant %s, slot %d: %v", e.Participant, e.Slot, e.Err)
}

// Unwrap returns the cause.
func (e *AdoptionError) Unwrap() error { return e.Err }

// adoptionFailure returns the part of err that affects slot n, or nil. An error that names no slot affects all of them.
func adoptionFailure(err error, n int) error {
	var named *AdoptionError
	if !errors.As(err, &named) {
		return err
	}
	switch e := err.(type) {
	case *AdoptionError:
		if e.Slot == n {
			return fmt.Errorf("participant %s: %w", e.Participant, e.Err)
		}
		return nil
	case interface{ Unwrap() []error }:
		for _, part := range e.Unwrap() {
			if cause := adoptionFailure(part, n); cause != nil {
				return cause
			}
		}
		return nil
	}
	return adoptionFailure(errors.Unwrap(err), n)
}
