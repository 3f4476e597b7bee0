//go:build !lockstep_no_postgres

package sqlconn

import (
	"context"
	"database/sql/driver"
	"errors"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"
)

// This file keeps a PostgreSQL connection whose caller has left. The driver would close it, and a new one costs a server process
// and the planning of every statement. Under overload most callers leave, so that cost would sustain the overload.

// abandonedGrace is how long a statement may still run after its context is cancelled. Only a rollback may outlast the deadline.
const abandonedGrace = time.Second

type graceHandler struct {
	pgconn.DeadlineContextWatcherHandler
}

func newGraceHandler(conn *pgconn.PgConn) ctxwatch.Handler {
	return &graceHandler{pgconn.DeadlineContextWatcherHandler{Conn: conn.Conn()}}
}

// HandleCancel implements ctxwatch.Handler.
func (h *graceHandler) HandleCancel(ctx context.Context) {
	h.DeadlineDelay = abandonedGrace
	if deadline, isSet := ctx.Deadline(); isSet {
		h.DeadlineDelay = min(abandonedGrace, time.Until(deadline))
	}
	h.DeadlineContextWatcherHandler.HandleCancel(ctx)
}

// rollBack takes the context of the transaction, which may have ended. A connection that may still hold locks is closed.
func (c *pipelinedConn) rollBack(ctx context.Context) error {
	conn := c.Conn.Conn()
	if conn.IsClosed() || conn.PgConn().TxStatus() == outsideTransaction {
		return nil
	}
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), abandonedGrace)
		defer cancel()
	}
	if _, err := conn.Exec(ctx, "rollback"); err != nil {
		return errors.Join(err, c.Close())
	}
	return nil
}

// unqueuedTx is the driver's own transaction with that rollback.
type unqueuedTx struct {
	driver.Tx
	owner *pipelinedConn
	ctx   context.Context
}

// Rollback implements driver.Tx.
func (t unqueuedTx) Rollback() error { return t.owner.rollBack(t.ctx) }

// IsValid implements driver.Validator. Without it, database/sql closes the connection of every cancelled transaction.
func (c *pipelinedConn) IsValid() bool {
	conn := c.Conn.Conn()
	return !conn.IsClosed() && !conn.PgConn().IsBusy() && conn.PgConn().TxStatus() == outsideTransaction
}
