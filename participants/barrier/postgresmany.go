package barrier

import (
	"context"
	"database/sql"
	"fmt"
)

// lockAll takes the same advisory locks as enterFunction, in the same order: slots by number, then branches by hash.
var lockAll = fmt.Sprintf(`SELECT count(CASE WHEN is_branch THEN pg_advisory_xact_lock(key)
		WHEN exclusive THEN pg_advisory_xact_lock(%[1]d, key::int) ELSE pg_advisory_xact_lock_shared(%[1]d, key::int) END)
	FROM (SELECT false AS is_branch, key, exclusive FROM unnest($1::bigint[], $2::boolean[]) AS slots (key, exclusive)
		UNION ALL SELECT true, hashtextextended(name, 0), true FROM unnest($3::text[]) AS name ORDER BY 1, 2) AS ordered`, lockClass)

// enterTogether is enter with a fixed number of statements for any number of members.
func (p postgres) enterTogether(ctx context.Context, tx *sql.Tx, locks []lock, members []member) (*facts, error) {
	slots, exclusive := make([]int64, len(locks)), make([]bool, len(locks))
	for i, l := range locks {
		slots[i], exclusive[i] = int64(l.slot), l.exclusive
	}
	var branchLocks []string
	for i := range members {
		if m := &members[i]; m.rival != "" || m.undone != "" {
			branchLocks = append(branchLocks, m.gid+"\x1f"+m.branch+"\x1f"+m.barrierID)
		}
	}
	// The comment shows an operator which barrier a waiting statement belongs to.
	if _, err := tx.ExecContext(ctx, lockAll+" /* "+p.fence()+" */", slots, exclusive, branchLocks); err != nil {
		return nil, fmt.Errorf("lock %d slots and %d branches: %w", len(slots), len(branchLocks), err)
	}
	return enterLocked(ctx, tx, p, p.rows, locks, members)
}
