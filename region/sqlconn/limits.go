package sqlconn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"math"
	"time"
)

// DefaultIdleLimit lets work resume within 30 s of a host's death.
const DefaultIdleLimit = 20 * time.Second

// Limits are enforced by the server, because a dead client closes no socket. They affect only progress: a transaction that
// exceeds one is rolled back.
type Limits struct {
	// Idle is the longest pause between two statements. LockWait is the longest wait for one lock, unless the session's own is shorter.
	Idle, LockWait time.Duration
}

// Tx is a transaction with Limits. The caller must call End.
type Tx struct {
	*sql.Tx
	// conn is set if its session has settings that End must restore.
	conn *sql.Conn
}

// BeginPostgres sets the limits for the transaction only, so they also work behind a pooler.
func BeginPostgres(ctx context.Context, db *sql.DB, options *sql.TxOptions, l Limits) (*Tx, error) {
	return beginPostgres(ctx, db, options, l, setPostgresLimits)
}

// BeginDurablePostgres is BeginPostgres for a transaction whose commit must survive a crash. It overrides synchronous_commit=off.
func BeginDurablePostgres(ctx context.Context, db *sql.DB, options *sql.TxOptions, l Limits) (*Tx, error) {
	const durable = ", CASE current_setting('synchronous_commit') WHEN 'off' THEN set_config('synchronous_commit', 'on', true) END"
	return beginPostgres(ctx, db, options, l, setPostgresLimits+durable)
}

const setPostgresLimits = "SELECT set_config('idle_in_transaction_session_timeout', $1, true), set_config('lock_timeout'," +
	" least($2::text::bigint, nullif(extract(epoch FROM current_setting('lock_timeout')::interval) * 1000, 0))::bigint::text, true)"

func beginPostgres(ctx context.Context, db *sql.DB, options *sql.TxOptions, l Limits, set string) (*Tx, error) {
	ctx = Queued(ctx)
	tx, err := db.BeginTx(ctx, options)
	if err != nil {
		return nil, err
	}
	millis := func(d time.Duration) string { return fmt.Sprint(min(max(d.Milliseconds(), 1), math.MaxInt32)) }
	if _, err := tx.ExecContext(ctx, set, millis(l.Idle), millis(l.LockWait)); err != nil {
		return nil, errors.Join(fmt.Errorf("limit the transaction: %w", err), tx.Rollback())
	}
	return &Tx{Tx: tx}, nil
}

// BeginMySQL sets the limits for the session until End, because MySQL and MariaDB have none for a transaction.
// They count whole seconds. MariaDB does not wait for a lock if LockWait is below half a second; MySQL waits one.
func BeginMySQL(ctx context.Context, db *sql.DB, options *sql.TxOptions, l Limits) (*Tx, error) {
	conn, err := db.Conn(ctx)
	if err != nil {
		return nil, err
	}
	t := &Tx{conn: conn}
	// MySQL makes LEAST of an unsigned and a signed integer a DECIMAL, which the variable refuses.
	const set = "SET @lockstep_idle = @@SESSION.wait_timeout, @lockstep_wait = @@SESSION.innodb_lock_wait_timeout," +
		" SESSION wait_timeout = %d, SESSION innodb_lock_wait_timeout = CAST(LEAST(@@SESSION.innodb_lock_wait_timeout, %d) AS UNSIGNED)"
	if _, err = conn.ExecContext(ctx, fmt.Sprintf(set, int64(math.Ceil(l.Idle.Seconds())), int64(math.Round(l.LockWait.Seconds())))); err == nil {
		t.Tx, err = conn.BeginTx(ctx, options)
	}
	if err != nil {
		t.discard()
		return nil, err
	}
	return t, nil
}

// Commit returns nil only if the server has waited for its synchronous standbys; see Replicated.
func (t *Tx) Commit() error { return Replicated(t.Tx.Commit) }

// End rolls the transaction back unless it is committed, and returns its connection to the pool.
func (t *Tx) End() {
	_ = t.Rollback() // It fails after a commit, and on a broken connection, which the pool then drops.
	if t.conn == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
	defer cancel()
	if _, err := t.conn.ExecContext(ctx, "SET SESSION wait_timeout = @lockstep_idle, SESSION innodb_lock_wait_timeout = @lockstep_wait"); err != nil {
		t.discard()
		return
	}
	_ = t.conn.Close() // It fails only if the pool has dropped the connection.
}

// discard keeps a session with unknown settings out of the pool.
func (t *Tx) discard() {
	_ = t.conn.Raw(func(any) error { return driver.ErrBadConn }) // It returns this error.
}
