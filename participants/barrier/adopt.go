package barrier

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/history"
)

// AdoptAll is Adopt for distinct slots in one local transaction. Each Epoch is that of the adoption.
func (b *Barrier) AdoptAll(ctx context.Context, releases []history.Release, give func(tx *sql.Tx, slot int, data json.RawMessage, all, fresh []Row) error) (err error) {
	homes, snapshots := make([]Home, len(releases)), make([]*snapshot, len(releases))
	for i, r := range releases {
		homes[i] = Home{Slot: r.Slot, Epoch: r.Epoch, Here: true}
		if snapshots[i], err = adoptable(r); err != nil {
			return err
		}
	}
	if err := requireDistinct(homes); err != nil {
		return err
	}
	return b.change(ctx, slotsOf(homes), func(tx *sql.Tx, f *facts) error {
		byPolicy := map[Policy][]int{}
		for i, h := range homes {
			switch row, s := f.fences[h.Slot], snapshots[i]; {
			case row.epoch > h.Epoch:
				return fmt.Errorf("%w: slot %d is at epoch %d, not %d", ErrStale, h.Slot, row.epoch, h.Epoch)
			case row.copied && s == nil && row.epoch >= RegionsFrom:
				return fmt.Errorf("%w: slot %d is a copy here, and nothing that was released came with its adoption", ErrInvalid, h.Slot)
			case row.copied && s != nil:
				fresh, err := b.insertRows(ctx, tx, h.Slot, s.Rows)
				if err != nil {
					return err
				}
				if err := give(tx, h.Slot, s.Data, s.Rows, fresh); err != nil {
					return err
				}
				byPolicy[s.Policy] = append(byPolicy[s.Policy], h.Slot)
			}
		}
		for policy, slots := range byPolicy {
			if err := b.setPolicies(ctx, tx, slots, policy); err != nil {
				return err
			}
		}
		return b.setFences(ctx, tx, homes)
	})
}

// ReleasedData checks a release as AdoptAll does, and returns the participant's part of it.
func ReleasedData(r history.Release) (json.RawMessage, error) {
	s, err := adoptable(r)
	if s == nil {
		return nil, err
	}
	return s.Data, nil
}

// adoptable decodes and checks a release. It returns nil if nothing was released.
func adoptable(r history.Release) (*snapshot, error) {
	if r.Snapshot == nil {
		return nil, nil
	}
	s := snapshot{Version: format.Unmarked}
	err := json.Unmarshal(r.Snapshot, &s) // It sets Version even if another field has changed its type.
	if err := format.LiveSnapshot.Check(fmt.Sprintf("slot %d", r.Slot), s.Version); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if err != nil || s.Slot != r.Slot || s.Epoch >= r.Epoch {
		return nil, fmt.Errorf("%w: what was released of slot %d at epoch %d is not for slot %d at epoch %d (%v)", ErrInvalid, s.Slot, s.Epoch, r.Slot, r.Epoch, err)
	}
	if found := s.differences(); len(found) > 0 {
		return nil, fmt.Errorf("%w: the release of slot %d at epoch %d was altered in lockstep_released: %s; restore the row in the region that released the slot", ErrInvalid, r.Slot, s.Epoch, found[0])
	}
	if s.LetGo {
		return nil, fmt.Errorf("%w: slot %d was not released at epoch %d: its home was taken, and what it held is kept as evidence", ErrInvalid, r.Slot, s.Epoch)
	}
	return &s, nil
}

func requireDistinct(homes []Home) error {
	if len(distinctSlots(slotsOf(homes))) != len(homes) {
		return fmt.Errorf("%w: a slot is listed twice", ErrInvalid)
	}
	return nil
}
