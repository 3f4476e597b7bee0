package replicated

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/wholebatch"
)

// This file keeps the posting sets between batches, and reads in the background those that would take a call too long.
// It affects only progress; see postingset.go.

const (
	// A set is kept for keepSetFor, or for keepSetReads times as long as its read took, so that reads leave time for calls.
	keepSetFor   = time.Minute
	keepSetReads = 10
	// A set that is in use is kept until another read costs at most readsPerPosting entries for each posting that it has gained.
	readsPerPosting = 4
	// firstSlack allows for the clocks of the other processes. It doubles whenever a set misses a posting.
	firstSlack     = 2 * time.Second
	maxSlack       = 24 * time.Hour
	setReadsAtOnce = 2
)

// readLimits are numbers of posted entries.
type readLimits struct {
	// small is the size of an account whose entries are read for each batch.
	small int64
	// inCall bounds the entries of larger accounts that one batch reads.
	inCall int64
	// remembered bounds the complete sets in memory. A further set covers only the calls that waited for it.
	remembered int64
}

var defaultReadLimits = readLimits{small: 100, inCall: 20_000, remembered: 25_000_000}

// postingCache is safe for concurrent use. A batch takes an account's set out, and so has it alone.
type postingCache struct {
	mu       sync.Mutex
	accounts map[string]*cachedAccount
	// remembered is the sum of the accounts' sizes.
	remembered int64
	isStopped  bool
	readers    sync.WaitGroup
	turns      chan struct{}
}

type cachedAccount struct {
	set *postingSet
	// size is the number of entries for which a complete set has room.
	size int64
	// waiting has the postings whose calls were deferred, and have not been answered since.
	waiting fingerprints
	slack   time.Duration
	// cancel is not nil during a background read. failure is the error of the last one.
	cancel    context.CancelFunc
	failure   error
	expiry    *time.Timer
	keptUntil time.Time
}

func (c *cachedAccount) keepFor(d time.Duration) {
	c.keptUntil = time.Now().Add(d)
	c.expiry.Reset(d)
}

func newPostingCache() *postingCache {
	return &postingCache{accounts: map[string]*cachedAccount{}, turns: make(chan struct{}, setReadsAtOnce)}
}

// with runs f under the cache's lock.
func (c *postingCache) with(id string, f func(*cachedAccount)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.accounts[id] == nil {
		c.accounts[id] = &cachedAccount{waiting: fingerprints{}, slack: firstSlack, expiry: time.AfterFunc(keepSetFor, func() { c.expire(id) })}
	}
	f(c.accounts[id])
}

func (c *postingCache) expire(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cached := c.accounts[id]; cached != nil && cached.cancel == nil { // The end of a read restarts the timer.
		c.remembered -= cached.size
		delete(c.accounts, id)
	}
}

// putBack keeps a set, unless a read has brought a newer one.
func (c *postingCache) putBack(id string, set *postingSet) {
	c.with(id, func(cached *cachedAccount) {
		if cached.set == nil {
			cached.set = set
		}
		if int64(len(set.known))*readsPerPosting < cached.size && time.Until(cached.keptUntil) < keepSetFor {
			cached.keepFor(keepSetFor)
		}
	})
}

func (c *postingCache) widenSlack(id string) {
	c.with(id, func(cached *cachedAccount) { cached.slack = min(2*cached.slack, maxSlack) })
}

// plan reserves room for the set of an account that is about to be read.
func (c *postingCache) plan(a *account) (slack time.Duration, asked fingerprints, hasRoom bool) {
	c.with(a.id, func(cached *cachedAccount) {
		c.remembered -= cached.size
		slack, asked = cached.slack, maps.Clone(cached.waiting)
		cached.size = a.Postings - a.Folds
		if hasRoom = c.remembered+cached.size <= a.store.limits.remembered; !hasRoom {
			cached.size = 0
		}
		c.remembered += cached.size
	})
	return slack, asked, hasRoom
}

// currentSet returns a locked account's set, or nil. wanted are the postings that calls ask about.
// It reads the history if the cached set does not cover them all, and the batch has room for that.
func (a *account) currentSet(ctx context.Context, wanted fingerprints) (set *postingSet, err error) {
	cache, now := a.store.sets, time.Now()
	cache.with(a.id, func(cached *cachedAccount) {
		set, cached.set = cached.set, nil
		maps.Copy(cached.waiting, wanted)
	})
	if set != nil {
		if isCurrent, err := set.advance(ctx, a, now); err != nil {
			return nil, err
		} else if !isCurrent {
			cache.widenSlack(a.id)
			set = nil
		}
	}
	coversAll := true
	for fingerprint := range wanted {
		coversAll = coversAll && set.covers(fingerprint)
	}
	size := a.Postings - a.Folds
	if coversAll || a.entriesRead+size > a.store.limits.inCall {
		return set, nil
	}
	a.entriesRead += size
	return a.readPostingSet(ctx, now)
}

// deferUntilRead starts a background read of an account, unless one is running. It returns the error for a call that waits for it.
// That is no failure of the participant, so it does not count towards a coordinator's circuit breaker.
func (s *store) deferUntilRead(id string) error {
	cause := fmt.Errorf("%w: account %q %w", barrier.ErrOngoing, id, wholebatch.ErrBeingRead)
	s.sets.with(id, func(cached *cachedAccount) {
		if cached.failure != nil { // It is not wrapped, because it is no result of the call's transaction.
			cause = fmt.Errorf("%w; the last read failed: %s", cause, cached.failure.Error())
		}
		if cached.cancel != nil || s.sets.isStopped {
			return
		}
		ctx, cancel := context.WithCancel(context.Background())
		cached.cancel = cancel
		s.sets.readers.Go(func() {
			defer cancel()
			started := time.Now()
			set, err := s.readInBackground(ctx, id)
			s.sets.with(id, func(cached *cachedAccount) {
				cached.set, cached.failure, cached.cancel = set, err, nil
				cached.keepFor(max(keepSetFor, keepSetReads*time.Since(started)))
			})
		})
	})
	return cause
}

// readInBackground has no time limit. It also adds the postings that were made during the read, which leaves few to the next call.
func (s *store) readInBackground(ctx context.Context, id string) (set *postingSet, _ error) {
	s.sets.turns <- struct{}{}
	defer func() { <-s.sets.turns }()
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
			s.sets.widenSlack(id)
			return fmt.Errorf("the entries of the last %s do not explain the new postings", set.slack)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return set, nil
}

// StopReads implements wholebatch.Runner.
func (s *store) StopReads() {
	s.counts.stop()
	s.sets.mu.Lock()
	s.sets.isStopped = true
	for _, cached := range s.sets.accounts {
		if cached.cancel != nil {
			cached.cancel()
		}
	}
	s.sets.mu.Unlock()
	s.sets.readers.Wait()
}
