package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/outcome"
)

// This file answers an echo: the apply that reaches an account's home after its confirm. That is a quarter of all calls.
//
// The evidence is this database's own entry and outcome, so a restored database or a new home still gets the posting.
// It needs no lock, because a posting is final, and an echo changes nothing.

// withoutEchoes returns the calls that have to run. On MySQL a read before the locks would fix the snapshot.
func (s *store) withoutEchoes(ctx context.Context, tx *sql.Tx, tasks []*task) (others []*task, _ error) {
	if !s.records.PostgreSQL {
		return tasks, nil
	}
	mayBeEcho := func(t *task) bool { return t.Op == barrier.OpConfirm && t.delivery.MayBeEcho() }
	var keys []barrier.BranchKey
	for _, t := range tasks {
		if mayBeEcho(t) {
			keys = append(keys, barrier.BranchKey{Gid: t.Gid, Branch: t.BranchID})
		}
	}
	isPosted, err := s.postedWithOutcome(ctx, tx, keys)
	if err != nil {
		return nil, fmt.Errorf("look for the postings of %d applies: %w", len(keys), err)
	}
	for _, t := range tasks {
		if mayBeEcho(t) && t.isAnswered(isPosted[barrier.BranchKey{Gid: t.Gid, Branch: t.BranchID}]) {
			t.Replacement = barrier.ReplacedBefore
		} else {
			others = append(others, t)
		}
	}
	return others, nil
}

func (s *store) postedWithOutcome(ctx context.Context, tx *sql.Tx, keys []barrier.BranchKey) (map[barrier.BranchKey]bool, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	ctx, err := s.readAhead(ctx, func(ctx context.Context) error {
		return errors.Join(errorOf(s.outcomesOf(ctx, tx, keys)), s.readEntries(ctx, tx, keys, func(entry) {}))
	})
	if err != nil {
		return nil, err
	}
	outcomes, err := s.outcomesOf(ctx, tx, keys)
	if err != nil {
		return nil, err
	}
	isPosted := map[barrier.BranchKey]bool{}
	return isPosted, s.readEntries(ctx, tx, keys, func(e entry) {
		isPosted[e.key()] = e.State == posted && !e.damaged && outcomes[outcome.Key(e.key())].ReplacesRows()
	})
}
