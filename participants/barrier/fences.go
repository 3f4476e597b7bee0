package barrier

import (
	"context"
	"database/sql"
	"slices"
	"strconv"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
)

// This file changes many fence rows with a few statements. Calls wait while those rows are locked, and a round trip for each
// of hundreds of slots can outlast the coordinator's timeout.

// unknownHomes returns the homes that may change a fence row. It takes no locks, so a repeated announcement delays no call.
func (b *Barrier) unknownHomes(ctx context.Context, homes []Home) ([]Home, error) {
	if _, err := exclusive(slotsOf(homes)); err != nil {
		return nil, err
	}
	if len(homes) == 0 {
		return nil, nil
	}
	slots := slotsOf(homes)
	rows, err := b.homesBetween(ctx, slices.Min(slots), slices.Max(slots))
	if err != nil {
		return nil, err
	}
	stored := map[int]Home{}
	for _, row := range rows {
		stored[row.Slot] = row
	}
	return slices.DeleteFunc(slices.Clone(homes), func(h Home) bool {
		row, found := stored[h.Slot]
		return found && row.Epoch >= h.Epoch && row.Here == h.Here
	}), nil
}

// homeEpochs returns the epoch at which each slot was last made a home.
func (b *Barrier) homeEpochs(ctx context.Context, tx *sql.Tx, slots []int) (map[int]int64, error) {
	epochs := map[int]int64{}
	query := "SELECT slot, home_epoch FROM " + b.dialect.fence() + " WHERE slot " + bulk.Keys
	return epochs, bulk.Select(ctx, tx, b.fences, query, nil, distinctSlots(slots), func(rows *sql.Rows) error {
		var slot int
		var epoch int64
		err := rows.Scan(&slot, &epoch)
		epochs[slot] = epoch
		return err
	})
}

// setFences needs the exclusive locks of the slots.
func (b *Barrier) setFences(ctx context.Context, tx *sql.Tx, homes []Home) error {
	groups := map[Home][]int{}
	for _, h := range homes {
		state := Home{Epoch: h.Epoch, Here: h.Here}
		groups[state] = append(groups[state], h.Slot)
	}
	a := b.dialect.arg
	for state, slots := range groups {
		set, args := "epoch = "+a(1)+", copied = "+a(2), []any{state.Epoch, !state.Here}
		if state.Here {
			set, args = set+", home_epoch = "+a(3), append(args, state.Epoch)
		}
		if err := updateFences(ctx, tx, b.dialect, set, slots, args...); err != nil {
			return err
		}
	}
	return nil
}

func (b *Barrier) setPolicies(ctx context.Context, tx *sql.Tx, slots []int, p Policy) error {
	a := b.dialect.arg
	return updateFences(ctx, tx, b.dialect, "risk = "+a(1)+", cap = "+a(2)+", risk_epoch = "+a(3), slots, string(p.Risk), p.Cap, p.Since)
}

func updateFences(ctx context.Context, tx *sql.Tx, d dialect, set string, slots []int, args ...any) error {
	if len(slots) == 0 {
		return nil
	}
	numbers := make([]string, len(slots))
	for i, n := range slots {
		numbers[i] = strconv.Itoa(n)
	}
	table := d.fence()
	if _, ok := d.(mysqlDialect); ok {
		table += " FORCE INDEX (PRIMARY)" // A table scan would lock the other slots' rows too.
	}
	_, err := tx.ExecContext(ctx, "UPDATE "+table+" SET "+set+" WHERE slot IN ("+strings.Join(numbers, ", ")+")", args...)
	return err
}
