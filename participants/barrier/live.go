package barrier

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/history"
	"github.com/lockstep-tx/lockstep/region/sqlrows"
)

// This file decides what a release or a demotion records: everything, or only what is live.

// letGoFunc gives up the holds of distinct slots and stores them as evidence, in the local transaction that ends their homes.
type letGoFunc func(tx *sql.Tx, f *facts, homes []Home) error

// Leaving is a slot whose home ends here.
type Leaving struct {
	Home
	Policy Policy
	// Data is what its accounts have. Open lists the branches whose barrier rows must go with that.
	Data json.RawMessage
	Open []BranchKey
}

// TakeLiveFunc is TakeFunc for accounts whose history stays behind. It sets each slot's Data and Open.
type TakeLiveFunc func(tx *sql.Tx, slots []*Leaving) error

// ReleaseLive is Release for distinct slots in one local transaction, without the rows of ended branches. The participant must
// bring those to the new home before it adopts the slots; see ReadEnded.
func (b *Barrier) ReleaseLive(ctx context.Context, homes []Home, take TakeLiveFunc) error {
	if err := requireDistinct(homes); err != nil {
		return err
	}
	return b.change(ctx, slotsOf(homes), func(tx *sql.Tx, f *facts) error {
		var leaving []*Leaving
		var replicas []Home
		for _, h := range homes {
			h.Here = false
			if row := f.fences[h.Slot]; !row.copied && row.epoch < h.Epoch {
				leaving = append(leaving, &Leaving{Home: h, Policy: row.policy})
				replicas = append(replicas, h)
			} else if err := b.requireReleased(ctx, tx, row, h.Slot, h.Epoch); err != nil {
				return err
			}
		}
		if len(leaving) == 0 {
			return nil
		}
		if err := take(tx, leaving); err != nil {
			return err
		}
		if err := b.storeReleases(ctx, tx, leaving); err != nil {
			return fmt.Errorf("store the releases of %d slots: %w", len(leaving), err)
		}
		if err := b.setPolicies(ctx, tx, slotsOf(replicas), Policy{}); err != nil {
			return err
		}
		return b.setFences(ctx, tx, replicas)
	})
}

func (b *Barrier) storeReleases(ctx context.Context, tx *sql.Tx, leaving []*Leaving) error {
	var slots []any
	for _, l := range leaving {
		slots = append(slots, l.Slot)
	}
	if _, err := tx.ExecContext(ctx, "DELETE FROM "+b.beside("released")+" WHERE let_go = 0 AND slot IN "+b.tuples(1, len(slots)), slots...); err != nil {
		return err
	}
	return b.storeLive(ctx, tx, leaving, false)
}

// storeLive writes the slots' releases, or with letGo the evidence of their demotion.
func (b *Barrier) storeLive(ctx context.Context, tx *sql.Tx, leaving []*Leaving, letGo bool) error {
	var values []any
	kind := 0
	if letGo {
		kind = 1
	}
	for _, l := range leaving {
		rows, err := b.rowsOfBranches(ctx, tx, l.Open)
		if err != nil {
			return err
		}
		raw, err := packed(snapshot{Slot: l.Slot, Epoch: l.Epoch, Policy: l.Policy, LetGo: letGo, Version: format.LiveSnapshot.Version, Data: l.Data, Rows: rows})
		if err != nil {
			return err
		}
		values = append(values, l.Slot, l.Epoch, raw, kind)
	}
	_, err := tx.ExecContext(ctx, "INSERT INTO "+b.beside("released")+" (slot, epoch, snapshot, let_go) VALUES "+b.tuples(len(leaving), 4), values...)
	return err
}

// LastReleases returns the last release of each slot that has one.
func (b *Barrier) LastReleases(ctx context.Context, slots []int) (found []history.Release, _ error) {
	query := "SELECT slot, epoch, snapshot FROM " + b.beside("released") + " WHERE let_go = 0 AND slot " + bulk.Keys
	err := bulk.Select(ctx, Reading(b.db), b.fences, query, nil, distinctSlots(slots), func(rows *sql.Rows) error {
		var r history.Release
		var raw []byte
		err := rows.Scan(&r.Slot, &r.Epoch, &raw)
		if err == nil {
			r.Snapshot, err = unpacked(raw)
		}
		found = append(found, r)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read the releases of %d slots: %w", len(slots), err)
	}
	return found, nil
}

// HomesLive is Homes for evidence without the rows of ended branches. They remain in the barrier's table.
func (b *Barrier) HomesLive(ctx context.Context, homes []Home, take TakeLiveFunc) error {
	const atOnce = 256 // Each transaction waits for the running batch of calls, which takes seconds while a region applies its backlog.
	return b.homes(ctx, homes, atOnce, b.onlyLive(ctx, take))
}

func (b *Barrier) everything(ctx context.Context, take TakeFunc) letGoFunc {
	return func(tx *sql.Tx, _ *facts, homes []Home) error {
		for _, h := range homes {
			if err := b.keep(ctx, tx, h, true, take); err != nil {
				return err
			}
		}
		return nil
	}
}

func (b *Barrier) onlyLive(ctx context.Context, take TakeLiveFunc) letGoFunc {
	return func(tx *sql.Tx, f *facts, homes []Home) error {
		if len(homes) == 0 {
			return nil
		}
		leaving := make([]*Leaving, len(homes))
		for i, h := range homes {
			leaving[i] = &Leaving{Home: h} // Without a policy, take leaves out the at-risk counters. No new home gets them.
		}
		if err := take(tx, leaving); err != nil {
			return err
		}
		for _, l := range leaving {
			l.Policy = f.fences[l.Slot].policy
		}
		return b.storeLive(ctx, tx, leaving, true)
	}
}

// EditReleased replaces the participant's data in a slot's stored releases and evidence. edit returns nil to keep it.
func (b *Barrier) EditReleased(ctx context.Context, tx *sql.Tx, slot int, edit func(json.RawMessage) (json.RawMessage, error)) error {
	a, edited := b.dialect.arg, map[int64][]byte{}
	err := sqlrows.Each(ctx, tx, "SELECT snapshot FROM "+b.beside("released")+" WHERE slot = "+a(1), []any{slot}, func(rows *sql.Rows) (err error) {
		var raw []byte
		if err := rows.Scan(&raw); err != nil {
			return err
		}
		if raw, err = unpacked(raw); err != nil {
			return err
		}
		var s snapshot
		if err := json.Unmarshal(raw, &s); err != nil || s.Data == nil {
			return err
		}
		if len(s.differences()) == 0 { // An altered snapshot keeps its checksum, so that it is still found.
			s.Checksum = ""
		}
		if s.Data, err = edit(s.Data); err != nil || s.Data == nil {
			return err
		}
		edited[s.Epoch], err = packed(s)
		return err
	})
	if err != nil {
		return fmt.Errorf("read the releases of slot %d: %w", slot, err)
	}
	for epoch, raw := range edited {
		if _, err := tx.ExecContext(ctx, "UPDATE "+b.beside("released")+" SET snapshot = "+a(1)+" WHERE slot = "+a(2)+" AND epoch = "+a(3), raw, slot, epoch); err != nil {
			return fmt.Errorf("write the release of slot %d at epoch %d: %w", slot, epoch, err)
		}
	}
	return nil
}
