package barrier

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
)

func rowTable(d bulk.Dialect, name string) *bulk.Table {
	return &bulk.Table{Dialect: d, Name: name, Columns: strings.Fields("trans_type gid branch_id op barrier_id reason")}
}

// enterLocked is enter for a transaction that has the members' locks, or is SQLite's only writer. It reads the fences and the
// existing rows, and inserts the missing ones. A repeated call therefore writes nothing.
//
// The reads begin after the locks are held. They see the current fences, and the row of any confirm or cancel that held a
// branch's lock before. A try takes no branch lock. If the read misses its row, the insert of that row violates the unique key.
// The whole transaction then fails, and the members run one by one.
func enterLocked(ctx context.Context, tx *sql.Tx, d dialect, table *bulk.Table, locks []lock, members []member) (*facts, error) {
	f := &facts{fences: make(map[int]fenceRow, len(locks)), members: make([]found, len(members))}
	if err := f.readFences(ctx, tx, d, table, locks); err != nil {
		return nil, fmt.Errorf("read the fence rows of %d slots: %w", len(locks), err)
	}
	if err := f.readRows(ctx, tx, table, members); err != nil {
		return nil, fmt.Errorf("read the barrier rows of %d calls: %w", len(members), err)
	}
	var missing [][]any
	for i := range members {
		m, own := &members[i], &f.members[i]
		for _, op := range m.wanted() {
			if _, exists := own.rows[op]; exists {
				continue
			}
			own.add(m, op, m.reason, true)
			if own.deferred = m.defers; !own.deferred {
				missing = append(missing, m.row(op))
			}
		}
	}
	if err := table.Insert(bulk.Deferring(ctx), tx, missing); err != nil {
		return nil, err
	}
	if err := f.complete(locks, members); err != nil {
		return nil, err
	}
	return f, raiseFences(ctx, tx, d, locks, f)
}

func (f *facts) readFences(ctx context.Context, tx bulk.Querier, d dialect, table *bulk.Table, locks []lock) error {
	slots := make([]int64, len(locks))
	for i, l := range locks {
		slots[i] = int64(l.slot)
	}
	var slot int
	var row fenceRow
	into := []any{&slot, &row.epoch, &row.floor, &row.copied, &row.policy.Risk, &row.policy.Cap, &row.policy.Since}
	query := "SELECT slot, epoch, floor_ms, copied, risk, cap, risk_epoch FROM " + d.fence() + " WHERE slot " + bulk.Keys
	return bulk.Select(ctx, tx, table, query, nil, slots, func(rows *sql.Rows) error {
		if err := rows.Scan(into...); err != nil {
			return err
		}
		if row.policy.Risk == "" {
			row.policy = Policy{}
		}
		f.fences[slot] = row
		return nil
	})
}

func (f *facts) readRows(ctx context.Context, tx *sql.Tx, table *bulk.Table, members []member) error {
	gids, position := make([]string, len(members)), make(map[key]int, len(members))
	for i := range members {
		gids[i] = members[i].gid
		position[members[i].key] = i
	}
	var k key
	var op, reason string
	into := []any{&k.gid, &k.branch, &k.barrierID, &op, &reason}
	query := "SELECT gid, branch_id, barrier_id, op, reason FROM " + table.Name + " WHERE gid " + bulk.Keys
	return bulk.Select(ctx, tx, table, query, nil, slices.Compact(gids), func(rows *sql.Rows) error {
		if err := rows.Scan(into...); err != nil {
			return err
		}
		if i, ok := position[k]; ok {
			f.members[i].add(&members[i], op, reason, false)
		}
		return nil
	})
}

// entersLocked reports whether some members use enterLocked. It takes a fixed number of statements for any number of members,
// and only it can defer a row.
func entersLocked(members []member) bool {
	return len(members) > 1 || len(members) == 1 && members[0].defers
}
