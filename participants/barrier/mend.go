package barrier

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

// This file is what a repair needs of a barrier: to run under the fence rows, and to write a row again that was lost.

// Fenced runs work in a local transaction under the exclusive locks of slots. ErrStale where one has a newer epoch than the
// caller knows: it no longer speaks for the slot, and nothing was done. work may run again, after a deadlock.
// Each of its statements sees what is committed by then: what it reads before it has locked an account is not what it may write back.
//
// Calls of the slots wait for as long as work takes, and it has 30 s. look, where it is not nil, runs before it in the same local transaction
// and without the locks: what takes long and does not change under payments is read there. In SQLite all calls wait for both, and both have
// that time. What they do goes by the context that they are given.
func (b *Barrier) Fenced(ctx context.Context, slots []SlotEpoch, look, work func(ctx context.Context, tx *sql.Tx) error) error {
	numbers, known := make([]int, 0, len(slots)), map[int]int64{}
	for _, s := range slots {
		if _, twice := known[s.Slot]; !twice {
			numbers = append(numbers, s.Slot)
		}
		known[s.Slot] = max(known[s.Slot], s.Epoch)
	}
	locks, err := exclusive(numbers)
	if err != nil {
		return err
	}
	c := &cleaning{b: b, latest: true}
	locked := func(ctx context.Context, tx *sql.Tx) error {
		if len(locks) > 0 {
			f, err := b.dialect.enter(ctx, tx, locks, nil)
			if err != nil {
				return err
			}
			for n, epoch := range known {
				if has := f.fences[n].epoch; has > epoch {
					return fmt.Errorf("%w: slot %d is at epoch %d, the repair at %d", ErrStale, n, has, epoch)
				}
			}
		}
		return work(ctx, tx)
	}
	return c.inTx(ctx, func(tx *sql.Tx) error {
		if look == nil {
			return b.soon(ctx, tx, locked)
		}
		if b.kind == SQLite {
			return b.soon(ctx, tx, func(ctx context.Context, tx *sql.Tx) error {
				if err := look(ctx, tx); err != nil {
					return err
				}
				return locked(ctx, tx)
			})
		}
		if err := b.letGo(ctx, tx, look); err != nil {
			return err
		}
		return b.soon(ctx, tx, locked)
	})
}

// fencedMax is how long calls wait for a repair at most; tests make it small.
var fencedMax = 30 * time.Second

// soon runs f for as long as calls may wait for it. What has taken too long is not tried again at once, as after a deadlock.
func (b *Barrier) soon(ctx context.Context, tx *sql.Tx, f func(ctx context.Context, tx *sql.Tx) error) error {
	limited, cancel := context.WithTimeout(ctx, fencedMax)
	defer cancel()
	err := b.limitStatements(limited, tx)
	if err == nil {
		err = b.letGo(limited, tx, f)
	}
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		return fmt.Errorf("the repair has taken more than the %v for which calls wait: %v", fencedMax, err) //nolint:errorlint // a cut connection would be tried again
	}
	return err
}

// limitStatements makes PostgreSQL end each further statement of tx after the time that ctx has left, unless its own limit is shorter.
// The driver's cancel request is not enough: the server ignores one that arrives between two messages, and the statement would keep its locks.
func (b *Barrier) limitStatements(ctx context.Context, tx *sql.Tx) error {
	deadline, isSet := ctx.Deadline()
	if b.kind != PostgreSQL || !isSet {
		return nil
	}
	const lower = `SELECT set_config('statement_timeout', $1::bigint::text, true)
		WHERE extract(epoch FROM current_setting('statement_timeout')::interval) * 1000 NOT BETWEEN 1 AND $1::bigint`
	if _, err := tx.ExecContext(ctx, lower, max(time.Until(deadline).Milliseconds(), 0)+1); err != nil {
		return fmt.Errorf("limit the repair's statements: %w", err)
	}
	return nil
}

// letGo runs f, and has the server end what it still does when ctx ends. MySQL would go on with its statement, and keep the locks for as long: the
// driver only closes its side.
func (b *Barrier) letGo(ctx context.Context, tx *sql.Tx, f func(ctx context.Context, tx *sql.Tx) error) error {
	if b.kind != MySQL {
		return f(ctx, tx)
	}
	var id int64
	if err := tx.QueryRowContext(ctx, "SELECT connection_id()").Scan(&id); err != nil {
		return err
	}
	err := f(ctx, tx)
	if err == nil || ctx.Err() == nil {
		return err
	}
	if no := b.kill(context.WithoutCancel(ctx), id); no != nil {
		return fmt.Errorf("%w; connection %d may still have its locks, and is not ended: %w", err, id, no)
	}
	return err
}

// killMax is how long it is tried to end a connection: calls that wait for its locks may have all others.
const killMax = 5 * time.Minute

// kill ends a connection of our own to MySQL or MariaDB, unless it has ended.
func (b *Barrier) kill(ctx context.Context, id int64) error {
	ctx, cancel := context.WithTimeout(ctx, killMax)
	defer cancel()
	for {
		_, err := b.db.ExecContext(ctx, fmt.Sprintf("KILL %d", id))
		var gone *sqlconn.MySQLError
		if err == nil || errors.As(err, &gone) && gone.Number == 1094 {
			return nil
		}
		if !delay.Wait(ctx, time.Second) {
			return err
		}
	}
}

// OpsIn gives the rows of a branch as a transaction of Fenced sees them: the op, and the op that wrote it.
func (b *Barrier) OpsIn(ctx context.Context, tx *sql.Tx, k BranchKey) (map[string]string, error) {
	ops, err := b.opsOf(ctx, tx, []BranchKey{k})
	return ops[k], err
}

// RestoreRow writes the row of a TCC branch's op that was done and is not known of any more; one that is there stays. false
// if it was there.
func (b *Barrier) RestoreRow(ctx context.Context, tx *sql.Tx, k BranchKey, op string) (bool, error) {
	heads, err := b.entryHeads(ctx, tx, []string{k.Gid})
	if err != nil {
		return false, err
	}
	slot := -1
	if head, ok := heads[k]; ok && op == OpConfirm { // A lost outcome has replaced the row in lockstep_touched too.
		slot = SlotOf(head.account)
	}
	fresh, err := b.insertRows(ctx, tx, slot, []Row{{TransType: "tcc", Gid: k.Gid, BranchID: k.Branch, Op: op, BarrierID: "01", Reason: op}})
	if err == nil && op == OpCancel { // Without its tombstone, a late try would run.
		_, err = b.insertRows(ctx, tx, -1, []Row{{TransType: "tcc", Gid: k.Gid, BranchID: k.Branch, Op: OpTry, BarrierID: "01", Reason: op}})
	}
	return len(fresh) > 0, err
}
