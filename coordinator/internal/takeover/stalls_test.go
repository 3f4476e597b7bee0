package takeover

import (
	"slices"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/survival"
)

func TestOnlyAChainThatDoesNotAdvanceIsStalled(t *testing.T) {
	s, now := New(), time.Now()
	for round, want := range [][]string{nil, nil, {"west"}, nil} {
		s.stalls.note(lag{"north", chain{1, 7}}, uint64(round), 9, now)
		s.stalls.note(lag{"west", chain{1, 7}}, uint64(round/3), 1, now)
		s.stalls.endRound(now)
		if got := s.Stalled(); !slices.Equal(got, want) {
			t.Errorf("round %d: got %q, want %q", round, got, want)
		}
		now = now.Add(survival.StalledFor / 2)
	}
}
