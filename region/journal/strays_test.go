package journal

import (
	"context"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/record"
)

// TestWhatALostRegionAppendsLateChangesNothing: its journal is cut, and the slot's next owner has taken the transactions over. A
// coordinator that had slept appends what it had decided of them all the same: the next owner's events wait until that is taken out
// again, and those that are here stay.
func TestWhatALostRegionAppendsLateChangesNothing(t *testing.T) {
	t.Parallel()
	onEach(t, func(t *testing.T, url string) {
		f, table := forcedAt(5), &seals{} // past it: the finish of the third, the fourth and fifth whole
		j := open(t, url)
		a := j.Applier(ApplyConfig{Own: 2, Seals: table.of})
		mustAppend(t, j, f.rows...)
		table.add(f.seal)
		cut := func() {
			t.Helper()
			if _, err := j.Cut(context.Background(), f.n, f.seal); err != nil {
				t.Fatal(err)
			}
		}
		cut()
		taken := numbered(record.Head{}, 203, chainOfRows(f.rows[3:]))
		goesOn := func(from, to int) {
			t.Helper()
			if res := apply(t, a, Batch{Origin: 3, Offset: -1, Events: taken[from:to]}); res.Applied != to-from || len(res.Stopped) != 0 {
				t.Fatalf("%+v", res)
			}
		}
		for i, waits := range []int{0, 1} { // the decision, and the finish, is late here
			goesOn(0, waits)
			mustAppend(t, j, f.rows[3])
			if waits == 0 {
				if res := apply(t, a, Batch{Origin: 3, Offset: -1, Events: taken[:2]}); res.Applied != 0 || len(res.Waiting) != 1 || len(res.Stopped) != 0 {
					t.Fatalf("%d: %+v", i, res)
				}
			}
			cut()
		}
		goesOn(1, 4)
		mustRead(t, j, 3, taken)
	})
}
