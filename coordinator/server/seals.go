package server

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const sealWait, sealPoll = 500 * time.Millisecond, 20 * time.Millisecond

// awaitSeals is Journal.CheckSeals, but waits briefly for a handover's last events. Its payments are paused, and the caller
// would need two remote round trips to ask again. After a partial answer, the batch would also be adopted in several parts.
func (s *Server) awaitSeals(ctx context.Context, seals map[int]*slot.Seal) (map[int]journal.SealCheck, error) {
	for began := time.Now(); ; time.Sleep(sealPoll) {
		checks, err := s.journal.CheckSeals(ctx, seals)
		isArriving := false
		for n, check := range checks {
			isArriving = isArriving || !check.Reached && check.Err == nil && !seals[n].Forced
		}
		if err != nil || !isArriving || time.Since(began) >= sealWait {
			return checks, err
		}
	}
}
