package replicated

import (
	"context"
	"database/sql"
	"time"

	"github.com/lockstep-tx/lockstep/region/protocol"
)

// SetReadLimits lets a few postings make an account large; see readLimits.
func (a *Accounts[S]) SetReadLimits(small, inCall, remembered int64) {
	a.store.limits = readLimits{small, inCall, remembered}
}

// ForgetSet makes the next call read an account's history, in which only the entries within slack count as recent.
func (a *Accounts[S]) ForgetSet(id string, slack time.Duration) {
	a.store.histories.take(id)
	a.store.histories.with(id, func(state *readState) { state.background, state.slack = nil, slack })
}

// ScanOutcomes runs a drift scan's check of lockstep_outcome, and returns the number of faults.
func (a *Accounts[S]) ScanOutcomes(ctx context.Context) (int, error) {
	faults, err := a.store.Faults(ctx)
	return len(faults), err
}

// FoldPostings compacts all postings of an account.
func (a *Accounts[S]) FoldPostings(ctx context.Context, id string) error {
	return a.store.barrier.Fenced(ctx, nil, nil, func(ctx context.Context, tx *sql.Tx) error {
		return a.store.update(ctx, tx, id, func(locked *account) error { return locked.eachEntry(ctx, posted, locked.fold) })
	})
}

// Confirmable runs the check before a commit.
func (a *Accounts[S]) Confirmable(ctx context.Context, query protocol.CommitQuery, names ...string) (protocol.CommitAnswer, error) {
	return a.store.Confirmable(ctx, query, names)
}

// AgeRecentPostings makes the next call forget an account's older postings.
func (a *Accounts[S]) AgeRecentPostings(id string) {
	set := a.store.histories.take(id)
	set.agedAt = set.agedAt.Add(-keepRecentFor)
	a.store.histories.putBack(id, set, false)
}

// HasNeededHistory reports whether a call has recently needed a large account's whole history.
func (a *Accounts[S]) HasNeededHistory(id string) bool {
	a.store.histories.mu.Lock()
	defer a.store.histories.mu.Unlock()
	return a.store.histories.reads[id] != nil
}

// SetAccountPage sets how many postings a page of one account has.
func (a *Accounts[S]) SetAccountPage(postings int) { a.store.accountPage = postings }

// SetCheckEveryPosting changes Table.CheckEveryPosting without a restart.
func (a *Accounts[S]) SetCheckEveryPosting(isOn bool) { a.store.checkEveryPosting = isOn }

// ForgetAll empties the caches of histories and counts, as a restart would. No call may be running.
func (a *Accounts[S]) ForgetAll() {
	s := a.store
	s.StopReads()
	s.histories = newHistoryCache()
	a.ForgetCounts()
}

// ForgetCounts empties the cache of the outcome groups' counts. No call may be running.
func (a *Accounts[S]) ForgetCounts() {
	counts := &a.store.counts
	counts.stop()
	counts.mu.Lock()
	defer counts.mu.Unlock()
	counts.groups, counts.isStopped = [256]cachedGroup{}, false
}

// IsUnverified reports whether an account's record says that it is stopped.
func (a *Accounts[S]) IsUnverified(ctx context.Context, id string) (isUnverified bool, err error) {
	err = a.store.inSnapshotOf(ctx, id, func(read *account, _ time.Time) error {
		isUnverified = read.Unverified
		return nil
	})
	return isUnverified, err
}
