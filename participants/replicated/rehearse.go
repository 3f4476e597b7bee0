package replicated

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// Rehearse serves package branch. It runs a stored branch's Try and Confirm on its account's opening state, and stores nothing.
// The arguments are the same each time, so two different results prove that a function is not pure.
func (s *store) Rehearse(ctx context.Context, k barrier.BranchKey) (any, error) {
	var e entry
	var r record
	err := s.dialect.InLimitedTx(ctx, s.barrier.DB(), func(tx *sql.Tx) (err error) {
		if e, err = s.entry(ctx, tx, k, ""); err != nil {
			return err
		}
		if e.State == absent || e.damaged {
			return fmt.Errorf("%w: it has no entry", barrier.ErrInvalid)
		}
		r, err = s.lockRecord(ctx, tx, e.Account)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("rehearse branch %s of %s: %w", k.Branch, k.Gid, err)
	}
	h, err := s.handler(e.Handler)
	if err != nil {
		return nil, err
	}
	state, err := h.run(nil, r.Opening, e.Payload, barrier.OpTry, barrier.OpConfirm)
	return map[string]string{"account": e.Account, "state": state}, err
}
