// Package sqlconn opens connection pools to PostgreSQL, MySQL and MariaDB for the journal and for participants.
//
// The pools follow a database failover. A connection is checked before reuse, at most once a second, and is replaced if its
// server is read-only or does not answer. No connection is used for more than five minutes.
package sqlconn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"time"
)

const (
	connectTimeout = 10 * time.Second
	checkInterval  = time.Second
	checkTimeout   = time.Second
	maxLifetime    = 5 * time.Minute
)

func openPool(connector driver.Connector) *sql.DB {
	db := sql.OpenDB(connector)
	db.SetConnMaxLifetime(maxLifetime)
	return db
}

// health limits how often one connection is checked.
type health struct{ checked time.Time }

// check returns driver.ErrBadConn if the connection should be replaced. database/sql then runs the statement on another one,
// and the caller sees that server's own error if there is any.
func (h *health) check(ctx context.Context, readOnly func(context.Context) (bool, error)) error {
	if time.Since(h.checked) < checkInterval {
		return nil
	}
	limit := checkTimeout
	if deadline, isSet := ctx.Deadline(); isSet {
		limit = min(limit, time.Until(deadline))
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit) // A caller that leaves says nothing about the server.
	defer cancel()
	if demoted, err := readOnly(ctx); err != nil || demoted {
		return driver.ErrBadConn
	}
	h.checked = time.Now()
	return nil
}
