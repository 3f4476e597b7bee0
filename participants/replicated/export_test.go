package replicated

import (
	"context"
	"time"
)

// SetReadLimits lets a few postings make an account large; see readLimits.
func (a *Accounts[S]) SetReadLimits(small, inCall, remembered int64) {
	a.store.limits = readLimits{small, inCall, remembered}
}

// ForgetSet makes the next call read an account's history, in which only the entries within slack count as recent.
func (a *Accounts[S]) ForgetSet(id string, slack time.Duration) {
	a.store.sets.with(id, func(cached *cachedAccount) { cached.set, cached.slack = nil, slack })
}

// ScanOutcomes runs a drift scan's check of lockstep_outcome, and returns the number of faults.
func (a *Accounts[S]) ScanOutcomes(ctx context.Context) (int, error) {
	faults, err := a.store.Faults(ctx)
	return len(faults), err
}
