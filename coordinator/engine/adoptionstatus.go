package engine

import (
	"errors"
	"fmt"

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
