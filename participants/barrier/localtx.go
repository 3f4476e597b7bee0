package barrier

import (
	"cmp"
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	mathrand "math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/sqlconn"
)

// This file begins and commits the barrier's local transactions.

// repairLockWait is long because repairs run one at a time.
const repairLockWait = time.Hour

// begin starts a transaction that the server ends if this host dies.
func (b *Barrier) begin(ctx context.Context, lockWait time.Duration) (*sqlconn.Tx, error) {
	return b.kind.begin(ctx, b.db, b.dialect.isolation(), b.limits(ctx, lockWait))
}

// maxEnterAttempts bounds how often a call writes its barrier rows.
const maxEnterAttempts = 10

// beginWith starts a transaction and runs enter in it. On MySQL 8, concurrent repeats of a cancel deadlock on the gap locks of their
// ignored inserts. Nothing else has run by then, so it starts over after a random pause.
func (b *Barrier) beginWith(ctx context.Context, lockWait time.Duration, enter func(*sql.Tx) (*facts, error)) (*sqlconn.Tx, *facts, error) {
	for attempt := 1; ; attempt++ {
		local, err := b.begin(ctx, lockWait)
		if err != nil {
			return nil, nil, fmt.Errorf("begin: %w", err)
		}
		f, err := enter(local.Tx)
		if err == nil {
			return local, f, nil
		}
		local.End()
		if !isMySQLDeadlock(err) || attempt == maxEnterAttempts {
			return nil, nil, err
		}
		if !delay.Wait(ctx, mathrand.N(time.Millisecond<<attempt)) {
			return nil, nil, err
		}
	}
}

func isMySQLDeadlock(err error) bool {
	const deadlock = 1213
	failure, ok := errors.AsType[*sqlconn.MySQLError](err)
	return ok && failure.Number == deadlock
}

// limits implements Options.IdleLimit. With lockWait 0, a transaction waits for a lock as long as it may be idle.
func (b *Barrier) limits(ctx context.Context, lockWait time.Duration) sqlconn.Limits {
	idle := cmp.Or(max(b.options.IdleLimit, 0), sqlconn.DefaultIdleLimit)
	if deadline, ok := ctx.Deadline(); ok && b.options.IdleLimit <= 0 { // A live caller gives up first.
		idle = max(time.Until(deadline), 0) + time.Second
	}
	return sqlconn.Limits{Idle: idle, LockWait: cmp.Or(lockWait, idle)}
}

func (d Dialect) begin(ctx context.Context, db *sql.DB, options *sql.TxOptions, l sqlconn.Limits) (*sqlconn.Tx, error) {
	switch d {
	case PostgreSQL:
		return sqlconn.BeginDurablePostgres(ctx, db, options, l)
	case MySQL:
		return sqlconn.BeginMySQL(ctx, db, options, l)
	default:
		tx, err := db.BeginTx(ctx, options)
		return &sqlconn.Tx{Tx: tx}, err
	}
}

// InLimitedTx runs f in a transaction whose locks the server releases if this host dies. It commits if f returns nil.
// Use it for work outside the barrier that locks rows which branch calls need.
func (d Dialect) InLimitedTx(ctx context.Context, db *sql.DB, f func(tx *sql.Tx) error) error {
	tx, err := d.begin(ctx, db, nil, sqlconn.Limits{Idle: sqlconn.DefaultIdleLimit, LockWait: sqlconn.DefaultIdleLimit})
	if err != nil {
		return err
	}
	defer tx.End()
	if err := f(tx.Tx); err != nil {
		return err
	}
	return tx.Commit()
}

// commit returns once a synchronous standby has everything that the transaction has written or read.
//
// A row can be visible on the primary alone: its commit stopped waiting when the client gave up. A repeat finds that row and
// writes nothing, and a server does not wait for such a transaction. So it writes something. The log is replicated in order,
// and a standby that has this commit has the row too.
func (b *Barrier) commit(ctx context.Context, tx *sqlconn.Tx, wrote bool) error {
	if !wrote {
		if err := b.writeToLog(ctx, tx.Tx); err != nil {
			return fmt.Errorf("make it wait for the standby: %w", err)
		}
	}
	return tx.Commit()
}

// releaseGapLocks commits what a repeat has done on MySQL, and continues in a new transaction of the same session.
//
// Repeats share gap locks, and writeToLog may insert into such a gap. Each repeat would then wait for all the others. A retry after
// the deadlock does not help, because the server grants a gap lock even while an insert waits for that gap.
// The session is on the server whose rows the repeat has read, so the later commit still proves that the standby has them.
func (b *Barrier) releaseGapLocks(ctx context.Context, tx *sql.Tx) error {
	if b.kind != MySQL {
		return nil
	}
	if _, err := tx.ExecContext(ctx, "COMMIT AND CHAIN NO RELEASE"); err != nil {
		return fmt.Errorf("release the locks of a repeat: %w", err)
	}
	return nil
}

// writeToLog adds to the server's replication log without changing any data.
func (b *Barrier) writeToLog(ctx context.Context, tx *sql.Tx) (err error) {
	switch b.kind {
	case PostgreSQL: // A row lock is logged. This one conflicts with no update of the row.
		_, err = tx.ExecContext(ctx, "SELECT 1 FROM "+b.dialect.fence()+" LIMIT 1 FOR KEY SHARE")
	case MySQL:
		gid := "standby-" + rand.Text()
		if _, err = tx.ExecContext(ctx, "INSERT INTO "+b.Table()+" (gid, branch_id, op, barrier_id) VALUES (?, '', '', '')", gid); err == nil {
			err = b.dialect.forget(ctx, tx, key{gid: gid}, "")
		}
	default:
	}
	return err
}

// wrote reports whether enter has inserted a row.
func (f *facts) wrote() bool {
	return slices.ContainsFunc(f.members, func(own found) bool { return own.first && !own.deferred || own.tombstone })
}

// warnOfStandbys logs the settings under which a server acknowledges commits that it or its standbys may lose.
func warnOfStandbys(ctx context.Context, db *sql.DB, d Dialect) {
	var risks []string
	var err error
	switch d {
	case PostgreSQL:
		var setting, standbys string
		err = db.QueryRowContext(ctx, "SELECT current_setting('synchronous_commit'), current_setting('synchronous_standby_names')").Scan(&setting, &standbys)
		if setting == "off" { // The pool is the caller's own, or it leads to a pooler.
			slog.Warn("synchronous_commit is off, so a database crash can lose writes other than branch calls; set it to on")
		}
		if setting == "local" && standbys != "" {
			risks = []string{"synchronous_commit=local does not wait for the standby (set on)"}
		}
	case MySQL:
		var r sqlconn.MySQLReplication
		r, err = sqlconn.ReadMySQLReplication(ctx, db)
		risks = r.Risks
	default:
	}
	if err != nil {
		slog.Warn("the database's replication settings cannot be read", "err", err)
	} else if len(risks) > 0 {
		slog.Warn("a database failover can lose acknowledged calls; see docs/databases.md", "cause", strings.Join(risks, "; "))
	}
}
