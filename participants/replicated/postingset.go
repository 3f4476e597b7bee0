package replicated

import (
	"context"
	"database/sql"
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/bits-and-blooms/bloom/v3"
)

// This file proves that a large account lacks a posting, without reading its whole history for each call.
//
// The history is read once. The result identifies the postings that add up to one value of the record's Posted, and is used only
// for a locked record with exactly that value. Later postings are added only if their fingerprints add up to the difference.
// Times merely say where to look for those, so a wrong clock, a rollback or another process can cause only another read.

// falseMatches is the share of new postings that cause another read of the history. It costs about four bytes for each entry.
const falseMatches = 1e-7

// loss describes the posted entries that a record includes and lockstep_entry lacks.
type loss struct{ sum, count int64 }

type fingerprints map[int64]bool

// postingSet has the postings of one account. It is not safe for concurrent use.
type postingSet struct {
	// posted is the value of record.Posted that the set explains.
	posted int64
	// lost was missing when the history was read.
	lost loss
	// known has the entries that were found, if they are recent or among those that were asked for.
	known, asked fingerprints
	// others has all other entries, and rarely a posting that it was not given. It is nil if the cache had no room.
	others *bloom.BloomFilter
	// fromMillis is where to look for later postings. It is slack before the last time at which the set was current.
	fromMillis int64
	slack      time.Duration
	// expected has the postings of the last batch, which may have been rolled back.
	expected []int64
}

// readPostingSet reads the history of an account that is locked, or in a snapshot that began at the given time.
func (a *account) readPostingSet(ctx context.Context, at time.Time) (*postingSet, error) {
	slack, asked, hasRoom := a.store.sets.plan(a)
	set := &postingSet{posted: a.Posted, lost: loss{a.Posted - a.Folded, a.Postings - a.Folds},
		known: fingerprints{}, asked: asked, fromMillis: at.Add(-slack).UnixMilli(), slack: slack}
	if hasRoom {
		set.others = bloom.NewWithEstimates(uint(max(a.Postings-a.Folds, 1)), falseMatches)
	}
	return set, a.eachEntry(ctx, posted, func(e entry) {
		fingerprint := e.fingerprint()
		set.lost = loss{set.lost.sum - fingerprint, set.lost.count - 1}
		if asked[fingerprint] || e.changedMillis >= set.fromMillis {
			set.known[fingerprint] = true
		} else if hasRoom {
			set.others.Add(bytesOf(fingerprint))
		}
	})
}

// advance adds the postings that the account has gained. It reports false, and the set is useless, if it cannot find them all.
func (set *postingSet) advance(ctx context.Context, a *account, at time.Time) (bool, error) {
	added := set.expected
	set.expected = nil
	if set.posted+sumOf(added) != a.Posted {
		var err error
		if added, err = set.readRecent(ctx, a); err != nil || set.posted+sumOf(added) != a.Posted {
			return false, err
		}
	}
	for _, fingerprint := range added {
		set.known[fingerprint] = true
	}
	set.posted, set.fromMillis = a.Posted, max(set.fromMillis, at.Add(-set.slack).UnixMilli())
	return true, nil
}

// readRecent returns the recent postings that the set lacks.
func (set *postingSet) readRecent(ctx context.Context, a *account) (added []int64, _ error) {
	column := "account"
	if a.Postings-a.Folds > a.store.limits.inCall {
		column = "substr(account, 1)" // This rules out the index by account, which would read the whole history.
	}
	clause := "AND state = ? AND changed_ms BETWEEN ? AND ? AND " + column + " = ?"
	err := a.store.eachEntry(ctx, a.tx, clause, []any{posted, set.fromMillis, int64(math.MaxInt64), a.id}, func(e entry) {
		if fingerprint := e.fingerprint(); !e.damaged && !set.known[fingerprint] {
			added = append(added, fingerprint)
		}
	})
	if err != nil {
		return nil, databaseError{fmt.Errorf("read the recent entries of account %q: %w", a.id, err)}
	}
	return added, nil
}

// covers reports whether set.lost decides a posting that has no entry. An entry that the set knows was deleted after the read.
func (set *postingSet) covers(fingerprint int64) bool {
	if set == nil || set.known[fingerprint] {
		return false
	}
	return set.asked[fingerprint] || set.others != nil && !set.others.Test(bytesOf(fingerprint))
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
