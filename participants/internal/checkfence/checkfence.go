// Package checkfence tells the fences that a conformance check leaves from those of a deployment.
package checkfence

import "fmt"

// The epochs at which the check starts a transaction, releases its slot and adopts it again.
const Before, Released, After = 202, 300, 302

// firstRegionEpoch is the lowest epoch of a deployment with several regions.
const firstRegionEpoch = 100

// Used reports whether the check raises slots to this epoch. A deployment can reach the same epochs.
func Used(epoch int64) bool { return epoch == Before || epoch == Released || epoch == After }

// Raised takes each slot's fence, and returns those at a region's epoch.
// It fails if they are half of the slots or more, which only a deployment causes.
func Raised(epochs map[int]int64) (map[int]int64, error) {
	raised := map[int]int64{}
	for slot, epoch := range epochs {
		if epoch >= firstRegionEpoch {
			raised[slot] = epoch
		}
	}
	if len(raised) > 0 && 2*len(raised) >= len(epochs) {
		return nil, fmt.Errorf("a deployment uses this participant: %d slots are at a region's epoch", len(raised))
	}
	return raised, nil
}
