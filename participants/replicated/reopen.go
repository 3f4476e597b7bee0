package replicated

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// Reopen implements branch.Reopener. A voided entry is not part of its account's state, so the account does not change.
func (s *store) Reopen(ctx context.Context, tx *sql.Tx, k barrier.BranchKey) error {
	e, err := s.entry(ctx, tx, k, s.forUpdate())
	switch {
	case err != nil:
		return err
	case e.damaged:
		return fmt.Errorf("the entry of branch %s of %s %w", k.Branch, k.Gid, errDamaged)
	case e.State != voided:
		return nil
	}
	return s.deleteEntry(ctx, tx, k)
}
