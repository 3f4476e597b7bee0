package barrier

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
)

// lockAll takes the same advisory locks as enterFunction, in the same order: slots by number, then branches by hash.
var lockAll = fmt.Sprintf(`SELECT count(CASE WHEN is_branch THEN pg_advisory_xact_lock(key)
		WHEN exclusive THEN pg_advisory_xact_lock(%[1]d, key::int) ELSE pg_advisory_xact_lock_shared(%[1]d, key::int) END)
	FROM (SELECT false AS is_branch, key, exclusive FROM unnest($1::bigint[], $2::boolean[]) AS slots (key, exclusive)
		UNION ALL SELECT true, hashtextextended(name, 0), true FROM unnest($3::text[]) AS name ORDER BY 1, 2) AS ordered`, lockClass)

// enterAll returns three kinds of rows: fences, the barrier rows that it inserted, and those that its snapshot has.
const enterAll = `WITH inserted AS (
		INSERT INTO %[1]s (trans_type, gid, branch_id, op, barrier_id, reason)
		SELECT * FROM unnest($1::text[], $2::text[], $3::text[], $4::text[], $5::text[], $6::text[])
		ON CONFLICT ON CONSTRAINT uniq_barrier DO NOTHING RETURNING gid, branch_id, barrier_id, op, reason)
	SELECT -1, gid, branch_id, barrier_id, op, reason, 0::bigint, 0::bigint, false, 0::bigint, 0::bigint FROM inserted
	UNION ALL SELECT -2, gid, branch_id, barrier_id, op, reason, 0, 0, false, 0, 0 FROM %[1]s WHERE gid = ANY ($7::text[])
	UNION ALL SELECT slot, '', '', '', '', risk, epoch, floor_ms, copied, cap, risk_epoch FROM %[2]s WHERE slot = ANY ($8::bigint[])`

const insertedRow = -1

// enterTogether is enter with two statements for any number of members.
//
// The second statement's snapshot is taken after the first has all locks. It therefore has the current fences, and the row of
// any confirm or cancel that held a branch's lock before. A try takes no branch lock. If its row was committed after the snapshot,
// the insert skips that row and the read misses it; enterTogether then fails, and the members run one by one.
func (p postgres) enterTogether(ctx context.Context, tx *sql.Tx, locks []lock, members []member) (*facts, error) {
	slots, exclusive := make([]int64, len(locks)), make([]bool, len(locks))
	for i, l := range locks {
		slots[i], exclusive[i] = int64(l.slot), l.exclusive
	}
	var branchLocks, gids []string
	var columns [6][]string
	position := make(map[key]int, len(members))
	for i := range members {
		m := &members[i]
		position[m.key] = i
		gids = append(gids, m.gid)
		if m.rival != "" || m.undone != "" {
			branchLocks = append(branchLocks, m.gid+"\x1f"+m.branch+"\x1f"+m.barrierID)
		}
		for _, op := range m.wanted() {
			for n, value := range [...]string{m.transType, m.gid, m.branch, op, m.barrierID, m.reason} {
				columns[n] = append(columns[n], value)
			}
		}
	}
	// The comment shows an operator which barrier a waiting statement belongs to.
	if _, err := tx.ExecContext(ctx, lockAll+" /* "+p.fence()+" */", slots, exclusive, branchLocks); err != nil {
		return nil, fmt.Errorf("lock %d slots and %d branches: %w", len(slots), len(branchLocks), err)
	}

	f := &facts{fences: make(map[int]fenceRow, len(locks)), members: make([]found, len(members))}
	query := fmt.Sprintf(enterAll, p.table(), p.fence()) + p.plan.Tag(len(columns[0]))
	args := []any{columns[0], columns[1], columns[2], columns[3], columns[4], columns[5], slices.Compact(gids), slots}
	var kind int
	var k key
	var op, text string
	var fence fenceRow
	into := []any{&kind, &k.gid, &k.branch, &k.barrierID, &op, &text, &fence.epoch, &fence.floor, &fence.copied, &fence.policy.Cap, &fence.policy.Since}
	err := bulk.EachRow(ctx, tx, query, args, func(rows *sql.Rows) error {
		if err := rows.Scan(into...); err != nil {
			return err
		}
		if kind >= 0 {
			if fence.policy.Risk = Risk(text); text == "" {
				fence.policy = Policy{}
			}
			f.fences[kind] = fence
		} else if i, ok := position[k]; ok {
			f.members[i].add(&members[i], op, text, kind == insertedRow)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("enter %d calls: %w", len(members), err)
	}
	if err := f.complete(locks, members); err != nil {
		return nil, err
	}
	return f, raiseFences(ctx, tx, p, locks, f)
}
