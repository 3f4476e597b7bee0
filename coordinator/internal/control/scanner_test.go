package control

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestTheScannerDoesNotRestartBetweenTheBatchesOfAHandover(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		sc := &Scanner{Interval: time.Minute, Owners: func() *slot.Map { // One batch moves every 5 seconds, for a minute.
			var owners slot.Map
			for n := range owners {
				owners[n] = slot.Owner{Status: slot.Active, Epoch: slot.Epoch(min(time.Since(began), time.Minute) / (5 * time.Second))}
			}
			return &owners
		}}
		if err := sc.awaitCalm(t.Context(), func() {}); err != nil || time.Since(began) != 75*time.Second {
			t.Errorf("it restarts after %v: %v", time.Since(began), err)
		}
	})
}
