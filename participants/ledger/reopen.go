package ledger

import (
	"context"
	"database/sql"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// Reopen implements branch.Reopener. A voided hold has no entries and is in no counter, so no balance changes.
func (s Slots) Reopen(ctx context.Context, tx *sql.Tx, k barrier.BranchKey) error {
	_, err := tx.ExecContext(ctx, s.q("DELETE FROM {p}transfer WHERE id = ? AND kind = 'hold' AND state = 'voided'"), HoldID(k.Gid, k.Branch))
	return err
}
