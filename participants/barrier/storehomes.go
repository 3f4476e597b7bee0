package barrier

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// ResetHomes sets the fences of a database that is being recovered, whatever it remembers of handovers and failovers.
// It lowers no epoch. A slot that stops being a home gives up its holds through take, or through takeLive if that is not nil.
func (b *Barrier) ResetHomes(ctx context.Context, homes []storecheck.Home, take TakeFunc, takeLive TakeLiveFunc) error {
	letGo := b.everything(ctx, take)
	if takeLive != nil {
		letGo = b.onlyLive(ctx, takeLive)
	}
	const atOnce = 256 // Each transaction waits for the running batch of calls.
	for some := range slices.Chunk(homes, atOnce) {
		slots := make([]int, len(some))
		for i, h := range some {
			slots[i] = h.Slot
		}
		if err := b.change(ctx, slots, func(tx *sql.Tx, f *facts) error { return b.resetHomes(ctx, tx, f, some, letGo) }); err != nil {
			return fmt.Errorf("reset the fences from slot %d: %w", some[0].Slot, err)
		}
	}
	return nil
}

func (b *Barrier) resetHomes(ctx context.Context, tx *sql.Tx, f *facts, homes []storecheck.Home, letGo letGoFunc) error {
	if recovering, err := b.Recovering(ctx, tx); err != nil {
		return err
	} else if !recovering {
		return fmt.Errorf("%w: the database is not being recovered", ErrRefused)
	}
	var fences, demoted []Home
	var oldEvidence []any
	policies := map[Policy][]int{}
	for _, h := range homes {
		row := f.fences[h.Slot]
		fence := Home{Slot: h.Slot, Epoch: max(h.Epoch, row.epoch), Here: h.Here}
		if !h.Here && !row.copied && row.epoch >= RegionsFrom {
			demoted = append(demoted, fence)
			oldEvidence = append(oldEvidence, fence.Slot, fence.Epoch)
		}
		var policy Policy
		if h.Risk != "" {
			policy = Policy{Risk: Risk(h.Risk), Since: h.Epoch}
			if err := policy.Check(); err != nil {
				return err
			}
		}
		fences = append(fences, fence)
		policies[policy] = append(policies[policy], h.Slot)
	}
	if len(demoted) > 0 {
		if _, err := tx.ExecContext(ctx, "DELETE FROM "+b.beside("released")+" WHERE (slot, epoch) IN ("+b.tuples(len(demoted), 2)+")", oldEvidence...); err != nil {
			return err
		}
	}
	if err := letGo(tx, f, demoted); err != nil {
		return err
	}
	for policy, slots := range policies {
		if err := b.setPolicies(ctx, tx, slots, policy); err != nil {
			return err
		}
	}
	return b.setFences(ctx, tx, fences)
}
