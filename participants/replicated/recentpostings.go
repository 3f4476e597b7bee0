package replicated

import (
	"context"
	"maps"
	"sync"
	"time"
)

// This file lets a large account post transactions in another order than they began, without reading its history.
//
// The record's Revision is at least the label of each posting; see repeats.go. So a posting with a label above an earlier Revision
// was made after that revision, if at all. A process remembers the postings since then, and uses them only if they add up to the
// locked record's Posted. Times merely say when to forget, so a wrong clock or a lost set can cause only a read of the history.

const (
	// keepRecentFor is the least time for which a posting is remembered.
	keepRecentFor = 5 * time.Minute
	// maxUnread is for how long the postings of other processes may stay unread. It bounds the next read.
	maxUnread = time.Minute
)

// recentPostings has the latest postings of one account. It is not safe for concurrent use.
type recentPostings struct {
	// set.known has every posting of set.posted whose label is above floor.
	set   postingSet
	floor int64
	// older was set.known at the time agedAt, when the record had the revision olderFloor.
	older      fingerprints
	olderFloor int64
	agedAt     time.Time
}

// excludes reports whether a locked account has provably not posted an entry under its label.
func (r *recentPostings) excludes(a *account, e entry) bool {
	return r.set.posted == a.Posted && e.label() > r.floor && !r.set.known[e.fingerprint()]
}

// age forgets the older postings. The set must be current.
func (r *recentPostings) age(a *account, now time.Time) {
	if now.Sub(r.agedAt) < keepRecentFor {
		return
	}
	maps.DeleteFunc(r.set.known, func(fingerprint int64, _ bool) bool { return r.older[fingerprint] })
	r.floor = max(r.floor, r.olderFloor)
	r.older, r.olderFloor, r.agedAt = maps.Clone(r.set.known), a.Revision, now
}

// followPostings returns the recent postings of a locked account, and keeps them for the batch.
// Unless they are needed now, it does not read those of other processes.
func (a *account) followPostings(ctx context.Context, isNeeded bool) (r *recentPostings, err error) {
	if r = a.recent[a.id]; r == nil {
		r = a.store.recent.take(a.id)
	}
	if r, err = a.advanceRecent(ctx, r, isNeeded, time.Now()); err != nil {
		return nil, err
	}
	a.recent[a.id] = r
	return r, nil
}

// advanceRecent returns r, or a new set if r is nil or useless.
func (a *account) advanceRecent(ctx context.Context, r *recentPostings, isNeeded bool, now time.Time) (*recentPostings, error) {
	if r == nil {
		return a.startRecent(ctx, firstSlack, now)
	}
	if r.set.posted+sumOf(r.set.expected) != a.Posted {
		r.set.expected = nil // Another process has posted, or the last batch was rolled back.
		if !isNeeded && r.set.posted != a.Posted {
			if now.Sub(time.UnixMilli(r.set.fromMillis)) > maxUnread {
				return a.startRecent(ctx, r.set.slack, now)
			}
			return r, nil
		}
	}
	switch isCurrent, err := r.set.advance(ctx, a, now); {
	case err != nil:
		return nil, err
	case !isCurrent:
		return a.startRecent(ctx, min(2*r.set.slack, maxUnread/2), now)
	}
	r.age(a, now)
	return r, nil
}

// startRecent begins a set at the record's present revision.
func (a *account) startRecent(ctx context.Context, slack time.Duration, now time.Time) (*recentPostings, error) {
	r := &recentPostings{floor: a.Revision, agedAt: now,
		set: postingSet{posted: a.Posted, known: fingerprints{}, fromMillis: now.Add(-slack).UnixMilli(), slack: slack}}
	if isIdle := a.Revision < r.set.fromMillis-clockMargin.Milliseconds(); isIdle {
		return r, nil
	}
	existing, err := r.set.readRecent(ctx, a) // A later read would otherwise take these for new postings.
	for _, fingerprint := range existing {
		r.set.known[fingerprint] = true
	}
	return r, err
}

// recentCache keeps the sets of the accounts that are in use. It is safe for concurrent use, and its zero value is empty.
// A batch takes an account's set out, and so has it alone.
type recentCache struct {
	mu sync.Mutex
	// newer has the sets that were put back after agedAt, and older those of the period before.
	newer, older map[string]*recentPostings
	agedAt       time.Time
}

func (c *recentCache) take(id string) *recentPostings {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.newer[id]
	if r == nil {
		r = c.older[id]
	}
	delete(c.newer, id)
	delete(c.older, id)
	return r
}

func (c *recentCache) putBack(sets map[string]*recentPostings) {
	if len(sets) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.agedAt) >= keepRecentFor {
		c.newer, c.older, c.agedAt = map[string]*recentPostings{}, c.newer, time.Now()
	}
	maps.Copy(c.newer, sets)
}
