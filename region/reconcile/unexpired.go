package reconcile

import "github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"

// TrimCutoff returns the time before which a journal that waits for this checkpoint may drop full records.
// Those before expiredMillis are past their retention.
func (c *Checkpoint) TrimCutoff(expiredMillis int64) int64 {
	return min(expiredMillis, max(c.VerifiedTo(), expiredMillis-messages.LongestWaitForScan.Milliseconds()))
}

// This section lets a watch compare records that are past their retention, in journals that keep them until it has.
// Scans pause while slots move. Without this, an unattended failback could leave a period that only an operator can accept.

// firstUnverified is like first, for transactions that have not been compared yet.
func (w *Scheduler) firstUnverified() int64 {
	if !w.Awaited || w.awaiting == 0 {
		return w.first()
	}
	return min(w.first(), w.awaiting)
}
