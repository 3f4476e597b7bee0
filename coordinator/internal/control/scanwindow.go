package control

import (
	"context"
	"time"
)

// journalRetention is the shortest --keep-finished and --keep-outcomes of the regions. 0 means unknown.
type journalRetention struct{ records, outcomes time.Duration }

func (s deployment) journalRetention(ctx context.Context) (kept journalRetention) {
	ctx, cancel := s.within(ctx)
	defer cancel()
	shorter := func(have time.Duration, ms int64) time.Duration {
		if ms > 0 && (have == 0 || millis(ms) < have) {
			return millis(ms)
		}
		return have
	}
	for _, region := range s.File.Names() {
		if status := s.region(ctx, region).Status; status != nil { // The scan reports a region that does not answer.
			kept = journalRetention{shorter(kept.records, status.KeepFinishedMillis), shorter(kept.outcomes, status.KeepOutcomesMillis)}
		}
	}
	return kept
}

// reach returns how far back a scan may begin if data is kept for a period. It leaves time for the scan itself.
func reach(kept time.Duration) time.Duration { return kept - min(kept/2, 10*time.Minute) }

// fit shortens a scan's window to the outcomes that every region has.
func (kept journalRetention) fit(sinceMillis int64) int64 {
	if kept.outcomes == 0 {
		return sinceMillis
	}
	return min(sinceMillis, reach(kept.outcomes).Milliseconds())
}
