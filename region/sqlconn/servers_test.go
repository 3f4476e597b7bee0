//go:build servers

package sqlconn

import (
	"context"
	"database/sql"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"
)

// muteConn drops writes, like a connection whose peer has vanished.
type muteConn struct {
	net.Conn
	mute atomic.Bool
}

func (c *muteConn) Write(p []byte) (int, error) {
	if c.mute.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func TestOnlyUnusableConnectionsAreReplaced(t *testing.T) {
	for variable, statements := range map[string]struct{ id, readOnly string }{
		"LOCKSTEP_TEST_POSTGRES_URL": {"SELECT pg_backend_pid()", "SET default_transaction_read_only = on"},
		"LOCKSTEP_TEST_MYSQL_URL":    {"SELECT CONNECTION_ID()", "SET SESSION TRANSACTION READ ONLY"},
	} {
		t.Run(variable, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			db, latest := openMutable(t, os.Getenv(variable))
			session := 0
			replaced := func() bool {
				time.Sleep(checkInterval)
				previous := session
				if err := db.QueryRowContext(ctx, statements.id).Scan(&session); err != nil {
					t.Fatal(err)
				}
				return session != previous
			}
			for replaced() { // ends only if a healthy connection is kept
				t.Log("connected")
			}
			if _, err := db.ExecContext(ctx, statements.readOnly); err != nil || !replaced() {
				t.Errorf("a read-only connection was kept: %v", err)
			}
			if latest.Load().mute.Store(true); !replaced() {
				t.Error("a silent connection was kept")
			}
		})
	}
}

func openMutable(t *testing.T, url string) (db *sql.DB, latest *atomic.Pointer[muteConn]) {
	u, err := Parse(url)
	if err != nil {
		t.Fatal(err)
	}
	latest = &atomic.Pointer[muteConn]{}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		mutable := &muteConn{Conn: conn}
		latest.Store(mutable)
		return mutable, err
	}
	if u.Postgres != nil {
		u.Postgres.DialFunc = dial
		db = OpenPostgres(u.Postgres, PostgresOptions{})
	} else {
		u.MySQL.DialFunc = dial
		if db, err = OpenMySQL(u.MySQL); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		if err := db.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			t.Error(err)
		}
	})
	return db, latest
}
