package barrier

import (
	"context"
	"database/sql"
	"encoding/json"
	"slices"

	"github.com/lockstep-tx/lockstep/region/format"
)

// TakeFunc writes down what a slot's accounts have, and lets go what they hold. rows are the barrier rows of the branches
// that touched them. It runs in the local transaction that ends the home.
type TakeFunc func(tx *sql.Tx, slot int, rows []Row) (json.RawMessage, error)

// Homes tells which slots have their home here and which are copies: by the first owners of a deployment, and where a slot
// was taken away by force. A slot that has been at that epoch or above is left as it is. One that is home here and is
// elsewhere at a higher epoch becomes a copy, also where calls or a fence have brought its row to that epoch before: take lets go what its accounts hold, since holds live at the home, and what it
// gave is kept under that epoch as evidence (Released), in one local transaction for each such slot. A planned move has
// released the slot before, and is not disturbed. Durable on nil; after an error some slots may have been told, and a repeat
// goes on.
func (b *Barrier) Homes(ctx context.Context, homes []Home, take TakeFunc) error {
	return b.homes(ctx, homes, 1, b.everything(ctx, take))
}

// homes demotes up to atOnce slots in each local transaction.
func (b *Barrier) homes(ctx context.Context, homes []Home, atOnce int, take letGoFunc) error {
	news, err := b.unknownHomes(ctx, homes)
	if err != nil {
		return err
	}
	var demoted []Home
	err = b.change(ctx, slotsOf(news), func(tx *sql.Tx, f *facts) (err error) {
		if demoted, err = b.ending(ctx, tx, f, news); err != nil {
			return err
		}
		var changed []Home
		for _, h := range news {
			row := f.fences[h.Slot]
			switch {
			case hasSlot(demoted, h.Slot):
			case row.epoch >= h.Epoch || row.epoch >= RegionsFrom && h.Here:
			default:
				changed = append(changed, h)
			}
		}
		return b.setFences(ctx, tx, changed)
	})
	for some := range slices.Chunk(demoted, atOnce) {
		if err == nil {
			err = b.demote(ctx, some, take)
		}
	}
	if err == nil {
		for _, h := range homes {
			b.contact.announced[h.Slot].Store(true)
		}
	}
	return err
}

// ending returns the announcements by which a home ends here, one for each slot. Before regions were there nothing was written down that could be let go.
// A row that is at the announced epoch already says home by what it was told at that epoch, or because nobody has told it anything since.
func (b *Barrier) ending(ctx context.Context, tx *sql.Tx, f *facts, homes []Home) (ended []Home, _ error) {
	homes = slices.DeleteFunc(slices.Clone(homes), func(h Home) bool {
		row := f.fences[h.Slot]
		return h.Here || row.copied || row.epoch < RegionsFrom || row.epoch > h.Epoch
	})
	since, err := b.homeEpochs(ctx, tx, slotsOf(homes))
	if err != nil {
		return nil, err
	}
	for _, h := range homes {
		if (f.fences[h.Slot].epoch < h.Epoch || since[h.Slot] < h.Epoch) && !hasSlot(ended, h.Slot) {
			ended = append(ended, h)
		}
	}
	return ended, nil
}

func hasSlot(homes []Home, slot int) bool {
	return slices.ContainsFunc(homes, func(h Home) bool { return h.Slot == slot })
}

func (b *Barrier) demote(ctx context.Context, homes []Home, take letGoFunc) error {
	return b.change(ctx, slotsOf(homes), func(tx *sql.Tx, f *facts) error {
		ended, err := b.ending(ctx, tx, f, homes) // Some may have been released or demoted meanwhile.
		if err != nil {
			return err
		}
		if err := take(tx, f, ended); err != nil {
			return err
		}
		if err := b.setPolicies(ctx, tx, slotsOf(ended), Policy{}); err != nil {
			return err
		}
		return b.setFences(ctx, tx, ended)
	})
}

// keep writes down what a slot's accounts have when their home ends here.
func (b *Barrier) keep(ctx context.Context, tx *sql.Tx, h Home, letGo bool, take TakeFunc) error {
	s := snapshot{Slot: h.Slot, Epoch: h.Epoch, LetGo: letGo, Version: format.Snapshot.Version}
	a := b.dialect.arg
	err := tx.QueryRowContext(ctx, "SELECT risk, cap, risk_epoch FROM "+b.dialect.fence()+" WHERE slot = "+a(1), h.Slot).Scan(&s.Policy.Risk, &s.Policy.Cap, &s.Policy.Since)
	if err != nil {
		return err
	}
	if s.Rows, err = b.rowsOf(ctx, tx, h.Slot); err != nil {
		return err
	}
	if s.Data, err = take(tx, h.Slot, s.Rows); err != nil {
		return err
	}
	raw, err := packed(s)
	if err != nil {
		return err
	}
	kind := 0
	if letGo {
		kind = 1
	}
	_, err = tx.ExecContext(ctx, "INSERT INTO "+b.beside("released")+" (slot, epoch, snapshot, let_go) VALUES ("+a(1)+", "+a(2)+", "+a(3)+", "+a(4)+")", h.Slot, h.Epoch, raw, kind)
	return err
}
