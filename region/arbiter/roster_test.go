package arbiter

import (
	"testing"

	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestARosterFromBeforeARestoreProvesNothing(t *testing.T) {
	for age, want := range map[int64]survival.Phase{restoreBump - 1: survival.On, restoreBump: survival.Entering} {
		if roster, err := decodeRoster([]byte(`{"phase":"on"}`), age); err != nil || roster.Phase != want {
			t.Errorf("after %d revisions: %+v, %v", age, roster, err)
		}
	}
}
