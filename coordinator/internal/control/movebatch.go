package control

import (
	"context"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// openPerBatch bounds the undecided transactions of one batch. Each moves with its slot while that slot's requests wait, and a
// batch that misses its deadline is rolled back.
const openPerBatch = 4000

// fitBatch reduces the number of slots in a batch if they have many open records in the arbiter.
func (s Moves) fitBatch(ctx context.Context, slots []int, most int) (int, error) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	counts, err := s.Arbiter.CountOpen(ctx, slots)
	if err != nil {
		return 0, err
	}
	return largestBatch(counts, slots, most), nil
}

// largestBatch returns the largest size up to most at which no run of slots exceeds openPerBatch. It is at least 1.
func largestBatch(counts *[slot.Count]int, slots []int, most int) int {
	size := most
	for first := range slots {
		open := 0
		for i, n := range slots[first:min(first+size, len(slots))] {
			if open += counts[n]; open > openPerBatch {
				size = max(i, 1)
				break
			}
		}
	}
	return size
}
