package barrier

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/region/format"
	"github.com/lockstep-tx/lockstep/region/history"
)

// This file decides what a release or a demotion records: everything, or only what is live.

// fillFunc completes a snapshot, in the local transaction that ends the slot's home.
type fillFunc func(tx *sql.Tx, s *snapshot) error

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
	var slots, values []any
	for _, l := range leaving {
		s := snapshot{Slot: l.Slot, Epoch: l.Epoch, Policy: l.Policy}
		if err := b.fillLive(ctx, tx, &s, l); err != nil {
			return err
		}
		raw, err := packed(s)
		if err != nil {
			return err
		}
		slots = append(slots, l.Slot)
		values = append(values, l.Slot, l.Epoch, raw)
	}
	if _, err := tx.ExecContext(ctx, "DELETE FROM "+b.beside("released")+" WHERE let_go = 0 AND slot IN "+b.tuples(1, len(slots)), slots...); err != nil {
		return err
	}
	_, err := tx.ExecContext(ctx, "INSERT INTO "+b.beside("released")+" (slot, epoch, snapshot) VALUES "+b.tuples(len(slots), 3), values...)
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
	const atOnce = 32 // Each transaction waits for the running batch of calls.
	return b.homes(ctx, homes, atOnce, b.onlyLive(ctx, take))
}

func (b *Barrier) everything(ctx context.Context, take TakeFunc) fillFunc {
	return func(tx *sql.Tx, s *snapshot) (err error) {
		if s.Rows, err = b.rowsOf(ctx, tx, s.Slot); err != nil {
			return err
		}
		s.Data, err = take(tx, s.Slot, s.Rows)
		return err
	}
}

func (b *Barrier) onlyLive(ctx context.Context, take TakeLiveFunc) fillFunc {
	return func(tx *sql.Tx, s *snapshot) error {
		l := &Leaving{Home: Home{Slot: s.Slot, Epoch: s.Epoch}}
		if err := take(tx, []*Leaving{l}); err != nil {
			return err
		}
		return b.fillLive(ctx, tx, s, l)
	}
}

func (b *Barrier) fillLive(ctx context.Context, tx *sql.Tx, s *snapshot, l *Leaving) (err error) {
	s.Version = format.LiveSnapshot.Version
	s.Data = l.Data
	s.Rows, err = b.rowsOfBranches(ctx, tx, l.Open)
	return err
}

// EditReleased replaces the participant's data in a slot's stored releases and evidence. edit returns nil to keep it.
func (b *Barrier) EditReleased(ctx context.Context, tx *sql.Tx, slot int, edit func(json.RawMessage) (json.RawMessage, error)) error {
	a, edited := b.dialect.arg, map[int64][]byte{}
	err := bulk.EachRow(ctx, tx, "SELECT snapshot FROM "+b.beside("released")+" WHERE slot = "+a(1), []any{slot}, func(rows *sql.Rows) (err error) {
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
