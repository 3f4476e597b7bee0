// Package stmtcache makes a SQLite connection reuse its prepared statements. The driver otherwise compiles every statement again.
package stmtcache

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
)

const (
	maxStatements = 256
	maxQueryBytes = 4096
)

type driverConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ConnPrepareContext
	driver.ExecerContext
	driver.QueryerContext
	driver.Pinger
	driver.SessionResetter
	driver.Validator
}

type statement interface {
	driver.Stmt
	driver.StmtExecContext
	driver.StmtQueryContext
}

type driverRows interface {
	driver.RowsColumnTypeDatabaseTypeName
	driver.RowsColumnTypeLength
	driver.RowsColumnTypeNullable
	driver.RowsColumnTypePrecisionScale
	driver.RowsColumnTypeScanType
}

// conn needs no lock, because database/sql serializes the calls to a connection and its rows.
type conn struct {
	driverConn
	// idle omits running statements, so a query that is repeated while its rows are open gets a statement of its own.
	idle map[string]statement
}

var enabled atomic.Bool

// Enable turns the cache on for new connections. It is off in users' programs, which may need the driver's own connection type.
func Enable() { enabled.Store(true) }

// Wrap adds the cache to a connection of modernc.org/sqlite, if it is enabled.
func Wrap(c driver.Conn) (driver.Conn, error) {
	if !enabled.Load() {
		return c, nil
	}
	return withCache(c)
}

// Connector opens connections that always have the cache, for a database whose connections no user's program sees.
type Connector struct {
	// SQLite is the driver of modernc.org/sqlite.
	SQLite driver.Driver
	DSN    string
}

// Connect implements driver.Connector.
func (c Connector) Connect(context.Context) (driver.Conn, error) {
	opened, err := c.SQLite.Open(c.DSN)
	if err != nil {
		return nil, err // Callers may assert its type.
	}
	return withCache(opened)
}

// Driver implements driver.Connector.
func (c Connector) Driver() driver.Driver { return c.SQLite }

func withCache(c driver.Conn) (driver.Conn, error) {
	full, ok := c.(driverConn)
	if !ok {
		return nil, errors.Join(fmt.Errorf("cannot cache the statements of %T", c), c.Close())
	}
	return &conn{full, map[string]statement{}}, nil
}

// reusable excludes statements such as PRAGMA, which may take effect when they are prepared.
func reusable(query string) bool {
	verb, _, _ := strings.Cut(strings.TrimSpace(query), " ")
	return len(query) <= maxQueryBytes && slices.Contains([]string{"SELECT", "INSERT", "UPDATE", "DELETE", "WITH"}, verb)
}

func (c *conn) take(ctx context.Context, query string) (statement, error) {
	if s := c.idle[query]; s != nil {
		delete(c.idle, query)
		return s, nil
	}
	s, err := c.PrepareContext(ctx, query)
	if err != nil {
		return nil, err
	}
	return s.(statement), nil
}

// release keeps a statement that has succeeded. A full cache drops an arbitrary one.
func (c *conn) release(query string, s statement, failure error) (err error) {
	if failure != nil || c.idle[query] != nil {
		if err := s.Close(); err != nil {
			return errors.Join(failure, err)
		}
		return failure // Callers may assert its type.
	}
	if len(c.idle) >= maxStatements {
		for other, old := range c.idle {
			delete(c.idle, other)
			err = old.Close()
			break
		}
	}
	c.idle[query] = s
	return err
}

// ExecContext implements driver.ExecerContext.
func (c *conn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	if !reusable(query) {
		return c.driverConn.ExecContext(ctx, query, args)
	}
	s, err := c.take(ctx, query)
	if err != nil {
		return nil, err
	}
	result, err := s.ExecContext(ctx, args)
	return result, c.release(query, s, err)
}

// QueryContext implements driver.QueryerContext.
func (c *conn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	if !reusable(query) {
		return c.driverConn.QueryContext(ctx, query, args)
	}
	s, err := c.take(ctx, query)
	if err != nil {
		return nil, err
	}
	result, err := s.QueryContext(ctx, args)
	if err != nil {
		return nil, c.release(query, s, err)
	}
	return &rows{result.(driverRows), c, query, s}, nil
}

// Close implements driver.Conn.
func (c *conn) Close() (err error) {
	for _, s := range c.idle {
		err = errors.Join(err, s.Close())
	}
	clear(c.idle)
	return errors.Join(err, c.driverConn.Close())
}

type rows struct {
	driverRows
	conn      *conn
	query     string
	statement statement
}

// Close implements driver.Rows.
func (r *rows) Close() error { return r.conn.release(r.query, r.statement, r.driverRows.Close()) }
