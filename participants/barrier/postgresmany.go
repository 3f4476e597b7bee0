package barrier

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

// lockAll takes the same advisory locks as enterFunction, in the same order: slots by number, then branches by hash.
// The subqueries are those of sqlconn.Unsized.
var lockAll = fmt.Sprintf(`SELECT count(CASE WHEN is_branch THEN pg_advisory_xact_lock(key)
		WHEN exclusive THEN pg_advisory_xact_lock(%[1]d, key::int) ELSE pg_advisory_xact_lock_shared(%[1]d, key::int) END)
	FROM (SELECT false AS is_branch, key, exclusive FROM unnest((SELECT $1::bigint[]), $2::boolean[]) AS slots (key, exclusive)
		UNION ALL SELECT true, hashtextextended(name, 0), true FROM unnest((SELECT $3::text[])) AS name ORDER BY 1, 2) AS ordered`, lockClass)

// enterAnnouncing is enter. With pipelining, the locks, its reads and those that announce makes share one exchange.
// The returned context is for those reads.
func (p postgres) enterAnnouncing(ctx context.Context, tx *sql.Tx, locks []lock, members []member, announce func(context.Context) error) (_ context.Context, f *facts, err error) {
	together := entersLocked(members)
	if together {
		if err := p.lock(ctx, tx, locks, members); err != nil {
			return ctx, nil, err
		}
	}
	ctx, err = sqlconn.ReadAhead(ctx, func(ctx context.Context) error {
		if !together { // The reads must follow the locks. enter takes them again.
			return errors.Join(p.lock(ctx, tx, locks, members), announce(ctx))
		}
		unused := &facts{fences: map[int]fenceRow{}, members: make([]found, len(members))}
		return errors.Join(unused.readFences(ctx, tx, p, p.rows, locks), unused.readRows(ctx, tx, p.rows, members), announce(ctx))
	})
	switch {
	case err != nil:
	case together:
		f, err = enterLocked(ctx, tx, p, p.rows, locks, members)
	default:
		f, err = p.enter(ctx, tx, locks, members)
	}
	return ctx, f, err
}

func (p postgres) lock(ctx context.Context, tx *sql.Tx, locks []lock, members []member) error {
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
	if _, err := tx.ExecContext(sqlconn.Queued(ctx), lockAll+" /* "+p.fence()+" */", slots, exclusive, branchLocks); err != nil {
		return fmt.Errorf("lock %d slots and %d branches: %w", len(slots), len(branchLocks), err)
	}
	return nil
}
