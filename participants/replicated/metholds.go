package replicated

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/protocol"
)

// This file tells a coordinator about the holds that a read or a refusal has met. Their transactions may already have committed.

// heldRefusal is the refusal of a try whose account has holds.
type heldRefusal struct {
	error
	account string
}

func (r heldRefusal) Unwrap() error { return r.error }

// HeldAccount is read by package branch.
func (r heldRefusal) HeldAccount() string { return r.account }

// withHolds marks a try's refusal that a confirm may yet overturn.
func (a *account) withHolds(err error) error {
	if a.Pending == 0 || !errors.Is(err, barrier.ErrRefused) {
		return err
	}
	return heldRefusal{err, a.id}
}

func (s *store) holdsOf(ctx context.Context, tx *sql.Tx, id string) (holds []protocol.BranchKey, _ error) {
	if err := s.eachEntry(ctx, tx, "AND account = ? AND "+s.accountState(pending), []any{id, pending}, func(e entry) {
		holds = append(holds, protocol.BranchKey{Gid: e.Gid, Branch: e.Branch})
	}); err != nil {
		return nil, fmt.Errorf("read the holds of account %q: %w", id, err)
	}
	return holds, nil
}
