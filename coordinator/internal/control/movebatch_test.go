package control

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestABatchShrinksWithItsOpenTransactions(t *testing.T) {
	for _, c := range []struct{ inEach, inLast, want int }{{0, 0, 160}, {25, 25, 160}, {200, 200, 20}, {10, 3900, 11}, {0, 9000, 1}} {
		var counts [slot.Count]int
		var slots []int
		for n := 0; n < slot.Count; n += 2 {
			slots, counts[n] = append(slots, n), c.inEach
		}
		counts[slots[len(slots)-1]] = c.inLast
		if got := largestBatch(&counts, slots, 160); got != c.want {
			t.Errorf("%+v: %d slots in a batch", c, got)
		}
	}
}
