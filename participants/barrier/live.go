package barrier

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/region/format"
)

// This file decides what a release or a demotion records: everything, or only what is live.

// fillFunc completes a snapshot, in the local transaction that ends the slot's home.
type fillFunc func(tx *sql.Tx, s *snapshot) error

// TakeLiveFunc is TakeFunc for accounts whose history stays behind. It returns the branches whose barrier rows must go with data.
type TakeLiveFunc func(tx *sql.Tx, slot int, policy Policy) (data json.RawMessage, open []BranchKey, err error)

// ReleaseLive is Release without the rows of ended branches. The participant must bring those to the new home before it adopts
// the slot; see ReadEnded.
func (b *Barrier) ReleaseLive(ctx context.Context, slot int, epoch int64, take TakeLiveFunc) error {
	return b.release(ctx, slot, epoch, b.onlyLive(ctx, take))
}

// HomesLive is Homes for evidence without the rows of ended branches. They remain in the barrier's table.
func (b *Barrier) HomesLive(ctx context.Context, homes []Home, take TakeLiveFunc) error {
	return b.homes(ctx, homes, b.onlyLive(ctx, take))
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
		data, open, err := take(tx, s.Slot, s.Policy)
		if err != nil {
			return err
		}
		s.Version = format.LiveSnapshot.Version
		s.Data = data
		s.Rows, err = b.rowsOfBranches(ctx, tx, open)
		return err
	}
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
