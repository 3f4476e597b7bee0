package replicated

import (
	"context"
	"maps"
	"sync"
	"time"
)

// This file keeps the posting sets between batches, and bounds their memory. It affects only progress; see postingset.go.

const (
	// A read of a history is kept for keepSetFor, or for keepSetReads times as long as it took, so that reads leave time for calls.
	keepSetFor   = time.Minute
	keepSetReads = 10
	// A read that is in use is kept until another read costs at most readsPerPosting entries for each posting that it has gained.
	readsPerPosting = 4
	// firstSlack allows for the clocks of the other processes. It doubles whenever a set misses a posting.
	firstSlack     = 2 * time.Second
	maxSlack       = 24 * time.Hour
	setReadsAtOnce = 2
	// maxSmallSets bounds the sets of accounts that are quick to read. Each has at most readLimits.small postings.
	maxSmallSets = 20_000
)

// readLimits are numbers of posted entries.
type readLimits struct {
	// small is the size of an account whose entries are read for each batch.
	small int64
	// inCall bounds the entries of larger accounts that one batch reads.
	inCall int64
	// remembered bounds the reads in memory. A further read covers only the calls that waited for it.
	remembered int64
}

var defaultReadLimits = readLimits{small: 100, inCall: 20_000, remembered: 25_000_000}

// historyCache is safe for concurrent use. A batch takes an account's set out, and so has it alone.
type historyCache struct {
	mu   sync.Mutex
	sets map[string]cachedSet
	// smallSets counts the sets with isSmall. The others are dropped if they were not used between two sweeps.
	smallSets int
	sweptAt   time.Time
	// reads has the large accounts whose history was needed recently. remembered is the sum of their sizes.
	reads      map[string]*readState
	remembered int64
	isStopped  bool
	readers    sync.WaitGroup
	turns      chan struct{}
}

type cachedSet struct {
	*postingSet
	isSmall bool
	usedAt  time.Time
}

// readState is the state of the reads of one account's history.
type readState struct {
	// background is the result of a background read that no batch has taken yet.
	background *postingSet
	// size is the number of entries for which the last read has room.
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

func (c *readState) keepFor(d time.Duration) {
	c.keptUntil = time.Now().Add(d)
	c.expiry.Reset(d)
}

func newHistoryCache() *historyCache {
	return &historyCache{sets: map[string]cachedSet{}, reads: map[string]*readState{}, turns: make(chan struct{}, setReadsAtOnce)}
}

// take removes and returns an account's set. It returns an empty one if there is none.
func (c *historyCache) take(id string) *postingSet {
	c.mu.Lock()
	defer c.mu.Unlock()
	if set := c.remove(id); set != nil {
		return set
	}
	return &postingSet{slack: firstSlack}
}

// remove needs the cache's lock.
func (c *historyCache) remove(id string) *postingSet {
	cached := c.sets[id]
	if cached.isSmall {
		c.smallSets--
	}
	delete(c.sets, id)
	return cached.postingSet
}

func (c *historyCache) putBack(id string, set *postingSet, isSmall bool) {
	if set.isEmpty() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	c.remove(id)
	c.evict(now)
	if c.reads[id] == nil { // The read has expired while the batch had the set.
		set.forgetRead()
	}
	if isSmall {
		c.smallSets++
	}
	c.sets[id] = cachedSet{set, isSmall, now}
}

// evict needs the cache's lock.
func (c *historyCache) evict(now time.Time) {
	if c.smallSets >= maxSmallSets {
		maps.DeleteFunc(c.sets, func(_ string, cached cachedSet) bool { return cached.isSmall })
		c.smallSets = 0
	}
	if now.Sub(c.sweptAt) >= keepRecentFor {
		maps.DeleteFunc(c.sets, func(_ string, cached cachedSet) bool {
			return !cached.isSmall && cached.read == nil && cached.usedAt.Before(c.sweptAt)
		})
		c.sweptAt = now
	}
}

// with runs f under the cache's lock.
func (c *historyCache) with(id string, f func(*readState)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.reads[id] == nil {
		c.reads[id] = &readState{waiting: fingerprints{}, slack: firstSlack, expiry: time.AfterFunc(keepSetFor, func() { c.expire(id) })}
	}
	f(c.reads[id])
}

func (c *historyCache) expire(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if state := c.reads[id]; state != nil && state.cancel == nil { // The end of a read restarts the timer.
		c.remembered -= state.size
		delete(c.reads, id)
		c.sets[id].forgetRead()
	}
}

// takeBackgroundRead returns the set of a background read that has ended, or an empty one. The next read will cover asked.
func (c *historyCache) takeBackgroundRead(id string, asked fingerprints) *postingSet {
	set := &postingSet{}
	c.with(id, func(state *readState) {
		if state.background != nil {
			set, state.background = state.background, nil
		}
		maps.Copy(state.waiting, asked)
	})
	return set
}

// noteAnswer follows a read's answer for a posting, and keeps that read for longer while it pays.
func (c *historyCache) noteAnswer(id string, read *historyRead, fingerprint int64) {
	c.with(id, func(state *readState) {
		delete(state.waiting, fingerprint)
		if int64(len(read.found))*readsPerPosting < state.size && time.Until(state.keptUntil) < keepSetFor {
			state.keepFor(keepSetFor)
		}
	})
}

func (c *historyCache) widenSlack(id string) {
	c.with(id, func(state *readState) { state.slack = min(2*state.slack, maxSlack) })
}

// plan reserves room for the entries of an account that is about to be read. All reads together may have limit entries.
func (c *historyCache) plan(id string, entries, limit int64) (slack time.Duration, asked fingerprints, hasRoom bool) {
	c.with(id, func(state *readState) {
		c.remembered -= state.size
		slack, asked = state.slack, maps.Clone(state.waiting)
		state.size = entries
		if hasRoom = c.remembered+entries <= limit; !hasRoom {
			state.size = 0
		}
		c.remembered += state.size
	})
	return slack, asked, hasRoom
}

// stop ends the background reads, and waits for them.
func (c *historyCache) stop() {
	c.mu.Lock()
	c.isStopped = true
	for _, state := range c.reads {
		if state.cancel != nil {
			state.cancel()
		}
	}
	c.mu.Unlock()
	c.readers.Wait()
}
