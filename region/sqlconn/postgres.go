//go:build !lockstep_no_postgres

package sqlconn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"
)

// PostgresOptions are the options of OpenPostgres.
type PostgresOptions struct {
	// SynchronousCommit overrides synchronous_commit=off for transactions and Exec calls.
	SynchronousCommit bool
	// SynchronousSessions overrides it only on direct connections, where that costs nothing for each transaction.
	SynchronousSessions bool
	// URLFile, if set, holds a URL whose user and password each new connection uses.
	URLFile string
}

// OpenPostgres returns a pool without connecting. Behind a pooler such as PgBouncer it keeps no state in server sessions.
// The password, TLS settings and fallback hosts always come from the string that config was parsed from.
func OpenPostgres(config *pgx.ConnConfig, options PostgresOptions) *sql.DB {
	c := &postgresConnector{options: options}
	watched := *config
	watched.OnNotice = countCancelledWait
	if pipelining.Load() {
		watched.BuildContextWatcherHandler = newGraceHandler
	}
	c.Connector = stdlib.GetConnector(watched,
		stdlib.OptionBeforeConnect(c.configure),
		stdlib.OptionResetSession(checkPostgres),
		stdlib.OptionShouldPing(func(context.Context, stdlib.ShouldPingParams) bool { return false }))
	return openPool(c)
}

type postgresConnector struct {
	driver.Connector
	options PostgresOptions
	// pooled is set once any connection has gone through a pooler.
	pooled atomic.Bool
}

const (
	healthKey = "lockstep.health"
	// outsideTransaction is a session's status in the protocol.
	outsideTransaction = 'I'
	// keepalives end the session of a host that died in the middle of a statement, to which Limits.Idle does not apply.
	keepalives = "SELECT set_config('tcp_keepalives_idle', '10', false), set_config('tcp_keepalives_interval', '4', false), set_config('tcp_keepalives_count', '3', false)"
	// synchronousCommit takes true to last for the transaction, or false to last for the session.
	synchronousCommit = "SELECT set_config('synchronous_commit', 'on', $1) WHERE current_setting('synchronous_commit') = 'off'"
)

func (c *postgresConnector) configure(_ context.Context, config *pgx.ConnConfig) error {
	if c.pooled.Load() && config.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement {
		config.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe
	}
	// Parsing again reads the certificate and password files, which may have been rotated.
	current, err := pgx.ParseConfig(config.ConnString())
	if err != nil {
		return err
	}
	config.TLSConfig, config.Fallbacks, config.Password = current.TLSConfig, current.Fallbacks, current.Password
	if c.options.URLFile != "" {
		return reloadPostgresUser(config, c.options.URLFile)
	}
	return nil
}

func (c *postgresConnector) Connect(ctx context.Context) (driver.Conn, error) {
	opened, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	wrapper := opened.(*stdlib.Conn)
	conn := wrapper.Conn()
	conn.PgConn().CustomData()[healthKey] = &health{checked: time.Now()}

	// A pooler makes up the process id that it announces in the handshake.
	var backend int64
	if err := conn.QueryRow(ctx, "SELECT pg_backend_pid()", pgx.QueryExecModeExec).Scan(&backend); err != nil {
		return nil, errors.Join(err, opened.Close())
	}
	pooled := backend != int64(conn.PgConn().PID())
	switch {
	case pooled && conn.Config().DefaultQueryExecMode == pgx.QueryExecModeCacheStatement:
		c.pooled.Store(true)
		if err := opened.Close(); err != nil {
			return nil, err
		}
		return c.Connect(ctx)
	case pooled && c.options.SynchronousCommit:
		return synchronousConn{wrapper}, nil
	case pooled:
		return withPipeline(wrapper), nil
	}
	if _, err = conn.Exec(ctx, keepalives); err == nil && (c.options.SynchronousCommit || c.options.SynchronousSessions) {
		_, err = conn.Exec(ctx, synchronousCommit, false)
	}
	if err != nil {
		return nil, errors.Join(err, opened.Close())
	}
	return withPipeline(wrapper), nil
}

func withPipeline(c *stdlib.Conn) driver.Conn {
	if pipelining.Load() {
		return &pipelinedConn{Conn: c, isSimple: c.Conn().Config().DefaultQueryExecMode == pgx.QueryExecModeSimpleProtocol}
	}
	return c
}

func checkPostgres(ctx context.Context, conn *pgx.Conn) error {
	return conn.PgConn().CustomData()[healthKey].(*health).check(ctx, func(ctx context.Context) (bool, error) {
		var readOnly string
		err := conn.QueryRow(ctx, "SHOW transaction_read_only", pgx.QueryExecModeExec).Scan(&readOnly)
		return readOnly == "on", err
	})
}

// synchronousConn sets synchronous_commit in every transaction, because a pooler may run each one in a different session.
type synchronousConn struct{ *stdlib.Conn }

func (c synchronousConn) BeginTx(ctx context.Context, options driver.TxOptions) (driver.Tx, error) {
	tx, err := c.Conn.BeginTx(ctx, options)
	if err != nil {
		return nil, err
	}
	if _, err := c.Conn.Conn().Exec(ctx, synchronousCommit, true); err != nil {
		return nil, errors.Join(err, tx.Rollback())
	}
	return tx, nil
}

func (c synchronousConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	if c.Conn.Conn().PgConn().TxStatus() != outsideTransaction {
		return c.Conn.ExecContext(ctx, query, args)
	}
	tx, err := c.BeginTx(ctx, driver.TxOptions{})
	if err != nil {
		return nil, err
	}
	result, err := c.Conn.ExecContext(ctx, query, args)
	if err != nil {
		return nil, errors.Join(err, tx.Rollback())
	}
	return result, tx.Commit()
}

func countCancelledWait(_ *pgconn.PgConn, n *pgconn.Notice) {
	if n.Routine == "SyncRepWaitForLSN" { // The message is translated, and its code is that of any warning.
		cancelledWaits.Add(1)
	}
}

// PostgresError is an error of the server.
type PostgresError = pgconn.PgError
