package fault

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestARecoveryMayBeSlowButNotStall(t *testing.T) {
	for _, stuck := range []int{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			left := 512
			err := awaitRecovery(t.Context(), time.Second, func() (int, error) {
				left = max(left-1, stuck)
				return left, nil
			})
			if left != stuck || (err != nil) != (stuck > 0) {
				t.Errorf("with %d stuck slots the wait ended at %d: %v", stuck, left, err)
			}
		})
	}
}
