package barrier

import (
	"context"
	"database/sql"
	"fmt"
	"math"

	"github.com/lockstep-tx/lockstep/participants/internal/checkfence"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// ResetFences returns slots that a conformance check has raised to their initial state.
// Lowering a real fence would admit a previous owner, so it returns ErrRefused if a deployment uses the database.
func (b *Barrier) ResetFences(ctx context.Context, slots []int) error {
	if _, err := exclusive(slots); err != nil {
		return err
	}
	// Every slot is locked, so that no deployment can raise a fence between the test and the reset.
	all := make([]SlotEpoch, SlotCount)
	for n := range all {
		all[n] = SlotEpoch{Slot: n, Epoch: math.MaxInt64}
	}
	return b.Fenced(ctx, all, nil, func(ctx context.Context, tx *sql.Tx) error {
		epochs, err := b.fenceEpochs(ctx, tx)
		if err != nil {
			return fmt.Errorf("read the fences: %w", err)
		}
		if _, err := checkfence.Raised(epochs); err != nil {
			return fmt.Errorf("%w: no fence was reset: %w", ErrRefused, err)
		}
		for _, n := range slots {
			if epochs[n] != 1 && !checkfence.Used(epochs[n]) {
				return fmt.Errorf("%w: no fence was reset: a deployment uses this participant: slot %d is at epoch %d", ErrRefused, n, epochs[n])
			}
			if _, err := tx.ExecContext(ctx, "DELETE FROM "+b.beside("released")+" WHERE slot = "+b.dialect.arg(1), n); err != nil {
				return fmt.Errorf("delete the snapshots of slot %d: %w", n, err)
			}
			b.seen[n].Store(0) // A value that is too low only makes the next call take an exclusive lock.
		}
		if err := b.setPolicies(ctx, tx, slots, Policy{}); err != nil {
			return fmt.Errorf("lift the at-risk policies: %w", err)
		}
		return updateFences(ctx, tx, b.dialect, "epoch = 1, home_epoch = 0, copied = "+b.dialect.arg(1), slots, false)
	})
}

func (b *Barrier) fenceEpochs(ctx context.Context, tx *sql.Tx) (epochs map[int]int64, err error) {
	return sqlrows.Map[int, int64](ctx, tx, "SELECT slot, epoch FROM "+b.dialect.fence())
}
