package barrier

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// Fences returns every fence row with its at-risk policy.
func (b *Barrier) Fences(ctx context.Context) ([]FenceState, error) {
	out := []FenceState{}
	err := sqlrows.Each(ctx, Reading(b.db), "SELECT slot, epoch, home_epoch, copied, floor_ms, risk, cap, risk_epoch FROM "+b.dialect.fence(), nil, func(rows *sql.Rows) error {
		var f FenceState
		err := rows.Scan(&f.Slot, &f.Epoch, &f.HomeEpoch, &f.Replica, &f.FloorMillis, &f.Policy.Risk, &f.Policy.Cap, &f.Policy.Since)
		out = append(out, f)
		return err
	})
	return out, err
}

// ChangePolicy replaces the at-risk policy of the slots that are homes at exactly the given epochs, and skips the others.
// It is durable on nil.
//
//   - It takes the exclusive fence locks, so each try runs entirely under one policy.
//   - It ignores p.Since and keeps the stored one, so debits that were counted against a cap stay counted.
//   - It skips a slot without a policy, so a late request cannot restrict a recovered slot.
func (b *Barrier) ChangePolicy(ctx context.Context, p Policy, slots []SlotEpoch) error {
	if err := errors.Join(checkSlots(slots), p.Check()); err != nil {
		return err
	}
	homes := make([]Home, len(slots))
	for i, s := range slots {
		homes[i] = Home{Slot: s.Slot}
	}
	return b.change(ctx, slotsOf(homes), func(tx *sql.Tx, f *facts) error {
		bySince := map[int64][]int{}
		for _, s := range slots {
			if row := f.fences[s.Slot]; row.epoch == s.Epoch && !row.copied && row.policy.Risk != "" {
				bySince[row.policy.Since] = append(bySince[row.policy.Since], s.Slot)
			}
		}
		for since, changed := range bySince {
			if err := b.setPolicies(ctx, tx, changed, Policy{Risk: p.Risk, Cap: p.Cap, Since: since}); err != nil {
				return fmt.Errorf("change the policy of %d slots: %w", len(changed), err)
			}
		}
		return nil
	})
}
