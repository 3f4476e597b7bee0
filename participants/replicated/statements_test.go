package replicated_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// statementTally counts statements, except the reads of the blocked accounts. Those depend on time, because a process repeats them every second.
type statementTally struct{ atomic.Int64 }

func (c *statementTally) count(query string) {
	if !strings.Contains(query, "lockstep_blocked") {
		c.Add(1)
	}
}

// sqliteConn has the methods of a connection that database/sql uses for SQLite.
type sqliteConn interface {
	driver.Conn
	driver.ConnBeginTx
	driver.ExecerContext
	driver.QueryerContext
}

type countedConn struct {
	sqliteConn
	statements *statementTally
}

func (c countedConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	c.statements.count(query)
	return c.sqliteConn.ExecContext(ctx, query, args)
}

func (c countedConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	c.statements.count(query)
	return c.sqliteConn.QueryContext(ctx, query, args)
}

// countedSQLite opens connections that count their statements, and do not wait for the disk.
type countedSQLite struct {
	driver.Connector
	statements *statementTally
}

func (c countedSQLite) Connect(ctx context.Context) (driver.Conn, error) {
	opened, err := c.Connector.Connect(ctx)
	if err != nil {
		return nil, err
	}
	conn := opened.(sqliteConn)
	if _, err := conn.ExecContext(ctx, "PRAGMA synchronous = OFF", nil); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return countedConn{conn, c.statements}, nil
}

// countStatements restarts a site on SQLite with connections that count their statements.
func (s *site) countStatements() *statementTally {
	statements := new(statementTally)
	db := sql.OpenDB(countedSQLite{s.db.Driver().(driver.Connector), statements})
	s.t.Cleanup(func() { must(s.t, db.Close()) })
	s.db = db
	s.start()
	return statements
}

// workload is a series of payments from one account.
type workload struct {
	name                 string
	isReplica, isLarge   bool
	isCompacted          bool
	isUnordered, isRerun bool
	// hasTwoProcesses means that two processes take turns.
	hasTwoProcesses bool
	// sqlite and postgres are the most statements that paymentsInWorkload payments may take.
	sqlite, postgres int64
}

const paymentsInWorkload = 20

var workloads = []workload{
	{name: "small", sqlite: 461, postgres: 761},
	{name: "small, two processes", hasTwoProcesses: true, sqlite: 482, postgres: 782},
	{name: "small replica", isReplica: true, sqlite: 221, postgres: 441},
	{name: "small replica in an outage", isReplica: true, isRerun: true, sqlite: 240, postgres: 540},
	{name: "large", isLarge: true, sqlite: 461, postgres: 761},
	{name: "large, unordered", isLarge: true, isUnordered: true, sqlite: 461, postgres: 761},
	{name: "large, unordered, two processes", isLarge: true, isUnordered: true, hasTwoProcesses: true, sqlite: 474, postgres: 774},
	{name: "large in an outage", isLarge: true, isRerun: true, sqlite: 461, postgres: 761},
	{name: "large in an outage, unordered, two processes", isLarge: true, isRerun: true, isUnordered: true, hasTwoProcesses: true, sqlite: 482, postgres: 782},
	{name: "large replica, unordered", isLarge: true, isReplica: true, isUnordered: true, sqlite: 221, postgres: 441},
	{name: "large replica in an outage", isLarge: true, isReplica: true, isRerun: true, sqlite: 221, postgres: 521},
	{name: "compacted", isCompacted: true, sqlite: 461, postgres: 761},
	{name: "compacted replica, unordered", isCompacted: true, isReplica: true, isUnordered: true, sqlite: 221, postgres: 441},
}

// pay sends the calls of payment n.
func (w workload) pay(x *exploration, n int) {
	name, begun := fmt.Sprint("payment", n), time.Now().Add(time.Hour+time.Duration(n)*time.Minute)
	if w.isUnordered && n%2 == 1 {
		begun = begun.Add(2 * time.Minute)
	}
	ops := []string{"try", "confirm"}
	if w.isReplica {
		ops = []string{"apply"}
	}
	for _, op := range ops {
		must(x.t, x.deliver(name, 1, op, func(c *barrier.Call) {
			c.Rerun, c.Resent = w.isRerun, w.isRerun && w.isReplica
			if op != "try" {
				c.BegunMillis = begun.UnixMilli()
			}
		}))
	}
}

// cost returns the statements of the workload. The two processes serve one database, and both count their statements.
func (w workload) cost(first, second *site, statements func() int64) int64 {
	user := "{" + tagOf(annSlot) + "}bob"
	processes := []*exploration{{site: first, user: user}, {site: second, user: user}}
	if !w.hasTwoProcesses {
		processes = processes[:1]
	}
	must(first.t, first.accounts.Open(first.t.Context(), user, credits{Free: 1000}))
	if w.isLarge {
		first.accounts.SetReadLimits(0, 1000, 1000)
		second.accounts.SetReadLimits(0, 1000, 1000)
	}
	w.pay(processes[0], 0)
	if w.isCompacted {
		must(first.t, first.accounts.FoldPostings(first.t.Context(), user))
	}
	before := statements()
	for n := 1; n <= paymentsInWorkload; n++ {
		w.pay(processes[n%len(processes)], n)
	}
	cost := statements() - before
	if spent := processes[0].balance().Spent; spent != paymentsInWorkload+1 {
		first.t.Errorf("%d payments are posted", spent)
	}
	return cost
}

func requireCost(t *testing.T, got, limit int64) {
	t.Helper()
	t.Logf("%d statements for %d payments", got, paymentsInWorkload)
	if got == 0 || got > limit {
		t.Errorf("the limit is %d statements", limit)
	}
}

func TestStatementsPerPaymentOnSQLite(t *testing.T) {
	t.Parallel()
	for _, w := range workloads {
		t.Run(w.name, func(t *testing.T) {
			first := newSite(t, sqlite, !w.isReplica)
			statements := first.countStatements()
			first.enable()
			first.switchToFormat4()
			second := *first
			second.start()
			requireCost(t, w.cost(first, &second, statements.Load), w.sqlite)
		})
	}
}
