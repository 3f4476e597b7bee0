package replicated

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"time"

	"github.com/bits-and-blooms/bloom/v3"

	"github.com/lockstep-tx/lockstep/participants/internal/repeat"
)

// This file is what a process remembers of one account's postings. It supplies repeat.Memory and a cached repeat.History.
//
// A set describes one value of the record's Posted, and is used only for a locked record with exactly that value. Later postings
// are added only if their fingerprints add up to the difference. Times merely say where to look for those, and when to forget.
// So a wrong clock, a rollback, a restored database or another process can cause only another read.

const (
	// falseMatches is the share of new postings that cause another read of the history. It costs about four bytes for each entry.
	falseMatches = 1e-7
	// keepRecentFor is the least time for which a posting is remembered.
	keepRecentFor = 5 * time.Minute
)

type fingerprints map[int64]bool

// postingSet is not safe for concurrent use. A set without known is empty, and describes no record.
type postingSet struct {
	// posted is the value of record.Posted that the set describes.
	posted int64
	// known has every posting if isComplete. Otherwise it has those made after the record had the revision floor, which
	// include every posting with a higher label; see labels.go.
	known      fingerprints
	isComplete bool
	floor      int64
	// read is nil unless the history of a large account was read recently.
	read *historyRead
	// expected has the postings of the last batch, which may have been rolled back.
	expected []int64
	// fromMillis is where to look for later postings. It is slack before the last time at which the set was current.
	fromMillis int64
	slack      time.Duration
	// older was known at the time agedAt, when the record had the revision olderFloor.
	older      fingerprints
	olderFloor int64
	agedAt     time.Time
}

// historyRead is the result of reading all entries of a large account.
type historyRead struct {
	lost repeat.Loss
	// found has the entries that were recent or among those asked for, and every posting since.
	found, asked fingerprints
	// others has all other entries, and rarely a posting that it was not given. It is nil if the cache had no room.
	others *bloom.BloomFilter
}

// newPostingSet returns a set that begins at the record's present revision.
func (a *account) newPostingSet(slack time.Duration, at time.Time) *postingSet {
	return &postingSet{posted: a.Posted, known: fingerprints{}, floor: a.Revision, fromMillis: at.Add(-slack).UnixMilli(), slack: slack, agedAt: at}
}

// readPostingSet reads the history of an account that is locked, or in a snapshot that began at the given time.
func (a *account) readPostingSet(ctx context.Context, at time.Time) (*postingSet, error) {
	slack, asked, hasRoom := a.store.histories.plan(a.id, a.uncompacted().Count, a.store.limits.remembered)
	set, read := a.newPostingSet(slack, at), &historyRead{lost: a.uncompacted(), found: fingerprints{}, asked: asked}
	if hasRoom {
		read.others = bloom.NewWithEstimates(uint(max(read.lost.Count, 1)), falseMatches)
	}
	err := a.eachEntry(ctx, posted, func(e entry) {
		fingerprint := e.fingerprint()
		read.lost = read.lost.Without(fingerprint)
		if asked[fingerprint] || e.changedMillis >= set.fromMillis {
			read.found[fingerprint] = true
		} else if hasRoom {
			read.others.Add(bytesOf(fingerprint))
		}
	})
	set.read, set.known = read, maps.Clone(read.found)
	return set, err
}

func (set *postingSet) isEmpty() bool { return set.known == nil }

func (set *postingSet) describes(a *account) bool { return !set.isEmpty() && set.posted == a.Posted }

// recall returns what an empty or current set knows of a posting.
func (set *postingSet) recall(fingerprint int64) repeat.Memory {
	lacksBranch := !set.isEmpty() && !set.known[fingerprint]
	return repeat.Memory{LacksBranch: repeat.AnswerOf(lacksBranch), IsComplete: set.isComplete, Floor: set.floor}
}

// add reports whether some postings are exactly those that the account has gained. Only then does it add them.
func (set *postingSet) add(a *account, gained []int64, at time.Time) bool {
	if set.isEmpty() || set.posted+sumOf(gained) != a.Posted {
		return false
	}
	for _, fingerprint := range gained {
		set.known[fingerprint] = true
		if set.read != nil {
			set.read.found[fingerprint] = true
		}
	}
	set.posted, set.fromMillis = a.Posted, max(set.fromMillis, at.Add(-set.slack).UnixMilli())
	return true
}

// addExpected adds the last batch's postings, unless it was rolled back or another process has posted since.
func (set *postingSet) addExpected(a *account, at time.Time) {
	if !set.add(a, set.expected, at) {
		set.add(a, nil, at)
	}
	set.expected = nil
}

// advance reads the postings that the account has gained. It reports false, and the set is useless, if it cannot find them all.
func (set *postingSet) advance(ctx context.Context, a *account, at time.Time) (bool, error) {
	if set.add(a, nil, at) {
		return true, nil
	}
	gained, err := set.readRecent(ctx, a)
	if err != nil {
		return false, err
	}
	return set.add(a, gained, at), nil
}

// readRecent returns the recent postings that the set lacks.
func (set *postingSet) readRecent(ctx context.Context, a *account) (added []int64, _ error) {
	column := "account"
	if a.uncompacted().Count > a.store.limits.inCall {
		column = "substr(account, 1)" // This rules out the index by account, which would read the whole history.
	}
	clause := "AND state = ? AND changed_ms BETWEEN ? AND ? AND " + column + " = ?"
	err := a.store.eachEntry(ctx, a.tx, clause, []any{posted, set.fromMillis, int64(math.MaxInt64), a.id}, func(e entry) {
		fingerprint := e.fingerprint()
		isKnown := set.known[fingerprint] || set.read != nil && set.read.found[fingerprint]
		if !e.damaged && !isKnown {
			added = append(added, fingerprint)
		}
	})
	if err != nil {
		return nil, databaseError{fmt.Errorf("read the recent entries of account %q: %w", a.id, err)}
	}
	return added, nil
}

// age forgets the older postings. The set must be current.
func (set *postingSet) age(a *account, now time.Time) {
	if now.Sub(set.agedAt) < keepRecentFor {
		return
	}
	maps.DeleteFunc(set.known, func(fingerprint int64, _ bool) bool { return set.older[fingerprint] })
	set.isComplete = set.isComplete && len(set.older) == 0
	set.floor = max(set.floor, set.olderFloor)
	set.older, set.olderFloor, set.agedAt = maps.Clone(set.known), a.Revision, now
}

// withRead returns the union of an empty or current set and a current one that has a new read.
func (set *postingSet) withRead(fresh *postingSet) *postingSet {
	if set.isEmpty() {
		return fresh
	}
	maps.Copy(set.known, fresh.known)
	set.read, set.fromMillis, set.slack = fresh.read, fresh.fromMillis, fresh.slack
	return set
}

// forgetRead makes the next call that needs the history read it again. set may be nil.
func (set *postingSet) forgetRead() {
	if set != nil {
		set.read = nil
	}
}

// covers reports whether lost holds for a posting that has no entry. An entry that was found has been deleted after the read.
func (r *historyRead) covers(fingerprint int64) bool {
	if r == nil || r.found[fingerprint] {
		return false
	}
	return r.asked[fingerprint] || r.others != nil && !r.others.Test(bytesOf(fingerprint))
}

func bytesOf(fingerprint int64) []byte {
	return binary.BigEndian.AppendUint64(nil, uint64(fingerprint))
}

func sumOf(values []int64) (sum int64) {
	for _, v := range values {
		sum += v
	}
	return sum
}
