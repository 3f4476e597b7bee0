package reconcile

import (
	"context"
	"time"
)

// This file lets a watch compare records that are past their retention, in journals that keep them until it has.
// Scans pause while slots move. Without this, an unattended failback could leave a period that only an operator can accept.

// longestWaitForScan bounds a journal's growth if the watch does not advance.
const longestWaitForScan = time.Hour

// TrimCutoff returns the time before which a journal that waits for this checkpoint may drop full records.
// Those before expiredMillis are past their retention.
func (c *Checkpoint) TrimCutoff(expiredMillis int64) int64 {
	return min(expiredMillis, max(c.VerifiedTo(), expiredMillis-longestWaitForScan.Milliseconds()))
}

// awaitingFrom returns the time from which all records are complete, and stay so until they are verified. It is 0 if the journal does not wait.
// It asks the journal, because a checkpoint can move back, and trimming may not always have waited.
// margin is the distance to keep from the limits that move with the clock.
func (s *Served) awaitingFrom(ctx context.Context, margin time.Duration) (int64, error) {
	if s.Bodies == 0 || s.AwaitsScans == nil || !s.AwaitsScans() {
		return 0, nil
	}
	kept := s.Bodies + longestWaitForScan
	if s.Keeps > 0 {
		kept = min(kept, s.Keeps)
	}
	trimmed, err := s.Journal.TrimmedBefore(ctx)
	return max(trimmed, time.Now().Add(margin-kept).UnixMilli()), err
}

// firstUnverified is like first, for transactions that have not been compared yet.
func (w *Watch) firstUnverified() int64 {
	if !w.Awaited || w.awaiting == 0 {
		return w.first()
	}
	return min(w.first(), w.awaiting)
}
