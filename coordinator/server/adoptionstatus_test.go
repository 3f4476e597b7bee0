package server

import (
	"slices"
	"sync"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestASlowAdoptionIsReportedAsRunning(t *testing.T) {
	t.Parallel()
	taken := slot.Of("{a}:1")
	s := survive(t, func(n int) string {
		if n == taken {
			return "east"
		}
		return "west"
	})
	s.wallet.mu.Lock() // The participant answers nothing.
	resume := sync.OnceFunc(s.wallet.mu.Unlock)
	defer resume()
	s.take(map[int]record.Head{taken: {}})
	eventually(t, "the adoption is running", func() bool { return slices.Contains(s.runner.AdoptionStatus().Running, taken) })
	resume()
	eventually(t, "the adoption has ended", func() bool {
		status := s.runner.AdoptionStatus()
		return status.Adopted[taken] != 0 && len(status.Running) == 0
	})
}
