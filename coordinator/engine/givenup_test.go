package engine_test

import (
	"testing"
	"testing/synctest"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// The recovery told only the previous process. It continues once the region reports that its records are given up.
func TestARestartedCoordinatorLearnsThatItsRecordsAreGivenUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const n = 6
		w := newWorld("east", "west")
		east := w.places["east"]
		_, stop := east.join(t, newDesk())
		stop()
		east.givenUp.Store(true)
		from := w.owner(n)
		seal := slot.SealOf(from.Epoch, 0, make([]byte, 32))
		seal.Forced = true
		taken := slot.Owner{Region: "west", Epoch: from.Epoch.Next(2), Status: slot.Active, Lost: from.Epoch, Risk: slot.Risk{Policy: slot.Block}, Seal: seal}
		if err := w.change(n, from, taken); err != nil {
			t.Fatal(err)
		}
		restarted, _ := east.join(t, newDesk())
		until(t, "the slot is handed back, and waits for the recovery", func() bool {
			left, givenUp := restarted.Returning()
			return left == 0 && givenUp
		})
	})
}
