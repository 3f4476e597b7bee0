package replicated

import (
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
)

// This file brings the posting set of a locked account up to its record. It reads in the background what would take a call too long.
// Everything here must precede the batch's changes.

// maxUnread is for how long the postings of other processes may stay unread. It bounds the next read.
const maxUnread = time.Minute

// isQuickToRead reports whether one bounded read covers the account's whole history.
func (a *account) isQuickToRead() bool { return a.isSmall() && a.Folds == 0 }

// takeSet returns the account's set, which may be empty or outdated. The batch has it alone until returnSets.
func (a *account) takeSet() *postingSet {
	if a.sets[a.id] == nil {
		set := a.store.histories.take(a.id)
		set.addExpected(a, time.Now())
		a.sets[a.id] = set
	}
	return a.sets[a.id]
}

func (b *batch) returnSets() {
	for id, set := range b.sets {
		b.store.histories.putBack(id, set, b.accounts[id].isQuickToRead())
	}
}

// currentSet returns the account's set, which is current or empty.
func (a *account) currentSet(ctx context.Context) (_ *postingSet, err error) {
	a.sets[a.id], err = a.advanced(ctx, a.takeSet())
	return a.sets[a.id], err
}

// advanced returns a set with the postings of other processes, or an empty one.
func (a *account) advanced(ctx context.Context, set *postingSet) (*postingSet, error) {
	switch {
	case set.isEmpty(), set.describes(a):
		return set, nil
	case a.isQuickToRead(): // Reading its whole history is as cheap, and shares a statement with other accounts.
		return &postingSet{slack: firstSlack}, nil
	}
	isCurrent, err := set.advance(ctx, a, time.Now())
	if err != nil || isCurrent {
		return set, err
	}
	if set.read != nil {
		a.store.histories.widenSlack(a.id)
	}
	return &postingSet{slack: 2 * set.slack}, nil
}

// rememberAll replaces the set with the entries that were just read, if those are all of the account's postings.
func (a *account) rememberAll(found []int64) {
	set := a.takeSet()
	*set = postingSet{slack: firstSlack}
	if sumOf(found) != a.Posted {
		return
	}
	*set = *a.newPostingSet(firstSlack, time.Now())
	set.isComplete = true
	for _, fingerprint := range found {
		set.known[fingerprint] = true
	}
}

// followPostings makes the process remember the coming postings of an account that is not quick to read, so that they may arrive in
// any order. A try calls it too, so that the set covers its confirm. It leaves the postings of other processes unread.
func (a *account) followPostings(ctx context.Context) error {
	if a.isQuickToRead() {
		return nil
	}
	set, now := a.takeSet(), time.Now()
	if set.describes(a) {
		set.age(a, now)
		return nil
	}
	isWorthAdvancing := set.read != nil || now.Sub(time.UnixMilli(set.fromMillis)) <= maxUnread
	if !set.isEmpty() && isWorthAdvancing {
		return nil
	}
	*set = *a.newPostingSet(min(set.slack, maxUnread/2), now)
	if isIdle := a.Revision < set.fromMillis-clockMargin.Milliseconds(); isIdle {
		return nil
	}
	existing, err := set.readRecent(ctx, a) // A later read would otherwise take these for new postings.
	for _, fingerprint := range existing {
		set.known[fingerprint] = true
	}
	return err
}

// currentRead returns a read of a large account's history, or nil. asked are the postings that calls ask about.
// It reads the history if no earlier read covers them all, and the batch has room for that.
func (a *account) currentRead(ctx context.Context, asked fingerprints) (*historyRead, error) {
	set, err := a.currentSet(ctx)
	if err != nil {
		return nil, err
	}
	fresh, err := a.advanced(ctx, a.store.histories.takeBackgroundRead(a.id, asked))
	if err != nil {
		return nil, err
	}
	if !fresh.isEmpty() {
		set = set.withRead(fresh)
	}
	coversAll := true
	for fingerprint := range asked {
		coversAll = coversAll && set.read.covers(fingerprint)
	}
	if size := a.uncompacted().Count; !coversAll && a.entriesRead+size <= a.store.limits.inCall {
		a.entriesRead += size
		if fresh, err = a.readPostingSet(ctx, time.Now()); err != nil {
			return nil, err
		}
		set = set.withRead(fresh)
	}
	a.sets[a.id] = set
	return set.read, nil
}

// deferUntilRead starts a background read of an account, unless one is running. It returns the error for a call that waits for it.
// That is no failure of the participant, so it does not count towards a coordinator's circuit breaker.
func (s *store) deferUntilRead(id string) error {
	cause := fmt.Errorf("%w: account %q %w", barrier.ErrOngoing, id, wholebatch.ErrBeingRead)
	s.histories.with(id, func(state *readState) {
		if state.failure != nil { // It is not wrapped, because it is no result of the call's transaction.
			cause = fmt.Errorf("%w; the last read failed: %s", cause, state.failure.Error())
		}
		if state.cancel != nil || s.histories.isStopped {
			return
		}
		ctx, cancel := context.WithCancel(context.Background())
		state.cancel = cancel
		s.histories.readers.Go(func() {
			defer cancel()
			started := time.Now()
			set, err := s.readInBackground(ctx, id)
			s.histories.with(id, func(state *readState) {
				state.background, state.failure, state.cancel = set, err, nil
				state.keepFor(max(keepSetFor, keepSetReads*time.Since(started)))
			})
		})
	})
	return cause
}

// readInBackground has no time limit. It also adds the postings that were made during the read, which leaves few to the next call.
func (s *store) readInBackground(ctx context.Context, id string) (set *postingSet, _ error) {
	s.histories.turns <- struct{}{}
	defer func() { <-s.histories.turns }()
	err := s.inSnapshotOf(ctx, id, func(a *account, at time.Time) (err error) {
		set, err = a.readPostingSet(ctx, at)
		return err
	})
	if err != nil {
		return nil, err
	}
	err = s.inSnapshotOf(ctx, id, func(a *account, at time.Time) error {
		isCurrent, err := set.advance(ctx, a, at)
		if err == nil && !isCurrent {
			s.histories.widenSlack(id)
			return fmt.Errorf("the entries of the last %s do not explain the new postings", set.slack)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return set, nil
}

// inSnapshotOf reads an account without locking it. at is a time before the snapshot.
func (s *store) inSnapshotOf(ctx context.Context, id string, read func(a *account, at time.Time) error) error {
	at := time.Now()
	return s.inSnapshot(ctx, func(tx *sql.Tx) error {
		records, err := s.readRecords(ctx, tx, []string{id}, "")
		if err != nil {
			return err
		}
		if err := records[id].err; err != nil {
			return err
		}
		return read(s.detached(tx, id, records[id].record), at)
	})
}

// StopReads implements wholebatch.Runner.
func (s *store) StopReads() {
	s.counts.stop()
	s.histories.stop()
}
