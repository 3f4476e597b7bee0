package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/repeat"
	"github.com/lockstep-tx/lockstep/region/batching"
)

// This file reads what is stored for the calls that the barrier has answered by itself: repeats, and cancels without a try.
// An overload makes most calls such ones. They share their reads, because one connection each would leave none for new work.

const (
	// keySeparator joins a gid, a branch and an account. The barrier refuses it in the first two.
	keySeparator        = "\x00"
	answeredReadTimeout = 10 * time.Second
)

// answeredBranch is read from a snapshot that begins after the barrier's answer.
type answeredBranch struct {
	stored entry
	// hasLostHolds means that the account's record has other holds than its entries.
	hasLostHolds bool
}

func (s *store) newAnsweredReads() *batching.Merger[answeredBranch] {
	return &batching.Merger[answeredBranch]{Fetch: s.readAllAnswered, Timeout: answeredReadTimeout, Patience: answeredReadTimeout / 4}
}

// readAnswered checks no account if id is empty.
func (s *store) readAnswered(ctx context.Context, k barrier.BranchKey, id string) (answeredBranch, error) {
	keys := []string{k.Gid + keySeparator + k.Branch + keySeparator + id}
	found, isShared, err := s.answered.Read(ctx, keys)
	if err != nil && isShared && !errors.Is(err, context.DeadlineExceeded) { // The cause may be another call's account.
		found, err = s.readAllAnswered(ctx, keys)
	}
	if err != nil {
		return answeredBranch{}, fmt.Errorf("read the entry of branch %s of %s: %w", k.Branch, k.Gid, err)
	}
	return found[keys[0]], nil
}

func (s *store) readAllAnswered(ctx context.Context, keys []string) (map[string]answeredBranch, error) {
	asked := make([]entry, len(keys))
	for i, key := range keys {
		parts := strings.SplitN(key, keySeparator, 3)
		asked[i].Gid, asked[i].Branch, asked[i].Account = parts[0], parts[1], parts[2]
	}
	found := map[string]answeredBranch{}
	return found, s.inSnapshot(ctx, func(tx *sql.Tx) error {
		stored, err := s.entries(ctx, tx, keysOf(asked))
		if err != nil {
			return err
		}
		gaps, err := s.holdGaps(ctx, tx, slices.DeleteFunc(accountsOf(asked), func(id string) bool { return id == "" }))
		for i, e := range asked {
			found[keys[i]] = answeredBranch{stored: stored[e.key()], hasLostHolds: gaps[e.Account].Sum != 0}
		}
		return err
	})
}

// holdGaps returns account.gap of the holds. It leaves out unusable records, which are rebuilt from the entries.
func (s *store) holdGaps(ctx context.Context, tx *sql.Tx, ids []string) (map[string]repeat.Loss, error) {
	records, err := s.readRecords(ctx, tx, ids, "")
	if err != nil {
		return nil, err
	}
	gaps := map[string]repeat.Loss{}
	for id, stored := range records {
		if stored.err == nil {
			gaps[id] = repeat.Loss{Sum: stored.Pending}
		}
	}
	return gaps, errorOf(s.newBatch(tx).subtractEntries(ctx, pending, gaps))
}
