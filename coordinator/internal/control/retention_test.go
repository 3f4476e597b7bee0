package control

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestCompactionRestsBetweenItsSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began, steps := time.Now(), 0
		err := repeatResting(t.Context(), func() (bool, error) {
			time.Sleep(time.Second)
			steps++
			return steps < 3, nil
		})
		if took := time.Since(began); err != nil || took != 5*time.Second {
			t.Errorf("%d steps of a second took %v, want 3 steps and 2 rests: %v", steps, took, err)
		}
	})
}
