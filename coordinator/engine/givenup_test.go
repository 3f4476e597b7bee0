package engine_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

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
		w.failOverToWest(t, n)
		restarted, _ := east.join(t, newDesk())
		until(t, "the slot is handed back, and waits for the recovery", func() bool {
			left, givenUp := restarted.Returning()
			return left == 0 && givenUp
		})
	})
}

func (w *world) failOverToWest(t *testing.T, n int) {
	t.Helper()
	from := w.owner(n)
	seal := slot.SealOf(from.Epoch, 0, make([]byte, 32))
	seal.Forced = true
	taken := slot.Owner{Region: "west", Epoch: from.Epoch.Next(2), Status: slot.Active, Lost: from.Epoch, Risk: slot.Risk{Policy: slot.Block}, Seal: seal}
	if err := w.change(n, from, taken); err != nil {
		t.Fatal(err)
	}
}

func TestSlotsAreHandedBackOneRequestFullAtATime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld("east", "west")
		east := w.places["east"]
		_, stop := east.join(t, newDesk())
		stop()
		for n := 0; n < 800; n += 2 {
			w.failOverToWest(t, n)
		}
		var running, excess, done atomic.Int32
		east.cutting = func() {
			if running.Add(1) > 256 {
				excess.Add(1)
			}
			time.Sleep(50 * time.Millisecond)
			running.Add(-1)
			done.Add(1)
		}
		restarted, _ := east.join(t, newDesk())
		until(t, "every slot is handed back", func() bool {
			left, _ := restarted.Returning()
			return left == 0
		})
		if done.Load() < 400 || excess.Load() > 0 {
			t.Errorf("%d of %d hand-backs were over the limit", excess.Load(), done.Load())
		}
	})
}
