//go:build servers

package sqlconn

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

type countingConn struct {
	net.Conn
	test *pipelineTest
}

func (c countingConn) Write(p []byte) (int, error) {
	c.test.writes.Add(1)
	if after := c.test.afterNextWrite.Swap(nil); after != nil {
		defer (*after)()
	}
	return c.Conn.Write(p)
}

// pipelineTest has one connection with the temporary table t.
type pipelineTest struct {
	*testing.T
	db     *sql.DB
	writes atomic.Int64

	afterNextWrite atomic.Pointer[context.CancelFunc]
}

func eachQueryMode(t *testing.T, test func(*pipelineTest)) {
	EnablePipelining()
	defer pipelining.Store(false)
	for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement, pgx.QueryExecModeCacheDescribe, pgx.QueryExecModeExec, pgx.QueryExecModeSimpleProtocol} {
		t.Run(mode.String(), func(t *testing.T) {
			p := &pipelineTest{T: t}
			config, err := pgx.ParseConfig(os.Getenv("LOCKSTEP_TEST_POSTGRES_URL"))
			p.must(err)
			config.DefaultQueryExecMode = mode
			config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
				conn, err := (&net.Dialer{}).DialContext(ctx, network, address)
				return countingConn{conn, p}, err
			}
			p.db = OpenPostgres(config, PostgresOptions{})
			defer func() { p.must(p.db.Close()) }()
			p.db.SetMaxOpenConns(1)
			_, err = p.db.ExecContext(t.Context(), "CREATE TEMPORARY TABLE t (n int PRIMARY KEY)")
			p.must(err)
			test(p)
		})
	}
}

func (p *pipelineTest) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

func (p *pipelineTest) begin() *Tx {
	tx, err := BeginPostgres(p.Context(), p.db, nil, Limits{Idle: time.Minute, LockWait: time.Minute})
	p.must(err)
	return tx
}

func insert(ctx context.Context, tx *Tx, n int) error {
	_, err := tx.ExecContext(ctx, "INSERT INTO t VALUES ($1)", n)
	return err
}

func from(ctx context.Context, query func(context.Context, string, ...any) (*sql.Rows, error), least int) (found []int, err error) {
	rows, err := query(Joined(ctx), "SELECT n FROM t WHERE n >= $1 ORDER BY n", least)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, rows.Close()) }()
	for rows.Next() {
		found = append(found, 0)
		if err := rows.Scan(&found[len(found)-1]); err != nil {
			return nil, err
		}
	}
	return found, rows.Err()
}

func (p *pipelineTest) want(ctx context.Context, query func(context.Context, string, ...any) (*sql.Rows, error), least int, want ...int) {
	p.Helper()
	if got, err := from(ctx, query, least); err != nil || !slices.Equal(got, want) {
		p.Fatalf("the rows from %d are %v (%v), want %v", least, got, err, want)
	}
}

func TestATransactionTakesOneExchangeToReadAndOneToCommit(t *testing.T) {
	eachQueryMode(t, func(p *pipelineTest) {
		var exchanges int64
		for _, n := range []int{10, 20} { // The first round prepares the statements.
			tx := p.begin()
			before := p.writes.Load()
			p.must(errors.Join(insert(Queued(p.Context()), tx, n), insert(Queued(p.Context()), tx, n+1)))
			ctx, err := ReadAhead(p.Context(), func(ctx context.Context) error {
				p.want(ctx, tx.QueryContext, n)
				p.want(ctx, tx.QueryContext, n+1)
				return nil
			})
			p.must(err)
			p.want(ctx, tx.QueryContext, n+1, n+1)
			p.want(ctx, tx.QueryContext, n, n, n+1)
			p.must(errors.Join(insert(Queued(ctx), tx, n+2), tx.Commit()))
			exchanges = p.writes.Load() - before
		}
		if exchanges != 2 {
			p.Errorf("%d exchanges, want 2", exchanges)
		}
		p.want(p.Context(), p.db.QueryContext, 0, 10, 11, 12, 20, 21, 22)
	})
}

func TestAnAnnouncedResultIsTakenOnceAndOnlyWithItsContext(t *testing.T) {
	eachQueryMode(t, func(p *pipelineTest) {
		tx := p.begin()
		defer tx.End()
		ctx, err := ReadAhead(p.Context(), func(ctx context.Context) error { _, err := from(ctx, tx.QueryContext, 0); return err })
		p.must(errors.Join(err, insert(Queued(p.Context()), tx, 1)))
		p.want(p.Context(), tx.QueryContext, 0, 1)
		p.want(ctx, tx.QueryContext, 1, 1)
		p.want(ctx, tx.QueryContext, 0)
		p.want(ctx, tx.QueryContext, 0, 1)
	})
}

func TestNothingCommitsAfterAQueuedStatementHasFailed(t *testing.T) {
	eachQueryMode(t, func(p *pipelineTest) {
		ctx := p.Context()
		for name, next := range map[string]func(*Tx) error{
			"commit":    func(tx *Tx) error { return tx.Commit() },
			"statement": func(tx *Tx) error { return insert(ctx, tx, 3) },
			"query":     func(tx *Tx) error { _, err := from(ctx, tx.QueryContext, 0); return err },
			"row":       func(tx *Tx) error { return tx.QueryRowContext(ctx, "SELECT 1").Scan(new(int)) },
			"prepare": func(tx *Tx) error {
				prepared, err := tx.PrepareContext(ctx, "SELECT 1")
				if err == nil {
					defer func() { p.must(prepared.Close()) }()
				}
				return err
			},
		} {
			tx := p.begin()
			_, err := tx.ExecContext(Queued(ctx), "SAVEPOINT s")
			p.must(errors.Join(err, insert(Queued(ctx), tx, 1), insert(Queued(ctx), tx, 1)))
			if failure, ok := errors.AsType[*pgconn.PgError](next(tx)); !ok || failure.Code != "23505" {
				p.Errorf("the next %s returned %v, want the unique violation", name, failure)
			}
			if _, err := tx.ExecContext(ctx, "ROLLBACK TO SAVEPOINT s"); err == nil || tx.Commit() == nil {
				p.Errorf("the transaction continued after the next %s", name)
			}
			tx.End()
			p.want(ctx, p.db.QueryContext, 0) // The table shows that the connection was kept.
		}
	})
}

func TestTheErrorOfAQueuedStatementNamesItsTable(t *testing.T) {
	eachQueryMode(t, func(p *pipelineTest) {
		ctx := p.Context()
		_, err := p.db.ExecContext(ctx, "CREATE TEMPORARY TABLE history (reason varchar(2))")
		p.must(err)
		for _, statement := range []string{"INSERT INTO history (reason) VALUES ($1)", "UPDATE history SET missing = $1",
			"/* own */ WITH written AS (INSERT INTO history (reason) VALUES ($1) RETURNING 1) SELECT count(*) FROM written"} {
			tx := p.begin()
			_, err = tx.ExecContext(Queued(ctx), statement, "too long")
			p.must(err)
			if err := insert(ctx, tx, 1); !strings.Contains(fmt.Sprint(err), "earlier statement on the table history") {
				p.Errorf("after %s, the next statement returned %v", statement, err)
			}
			tx.End()
		}
		tx := p.begin()
		defer tx.End()
		p.must(insert(Queued(ctx), tx, 1))
		if _, err := tx.ExecContext(ctx, "UPDATE history SET missing = $1", 1); err == nil || strings.Contains(err.Error(), "earlier") {
			p.Errorf("a statement's own error is %v", err)
		}
	})
}

func TestASavepointUndoesAFailureThatItsCallerHasSeen(t *testing.T) {
	eachQueryMode(t, func(p *pipelineTest) {
		ctx, tx := p.Context(), p.begin()
		defer tx.End()
		p.must(insert(Queued(ctx), tx, 1))
		_, err := tx.ExecContext(Queued(ctx), "SAVEPOINT s")
		if p.must(err); insert(ctx, tx, 1) == nil {
			p.Fatal("a duplicate was inserted")
		}
		_, err = tx.ExecContext(ctx, "ROLLBACK TO SAVEPOINT s")
		p.must(errors.Join(err, tx.Commit()))
		p.want(ctx, p.db.QueryContext, 0, 1)

		tx = p.begin()
		defer tx.End()
		if insert(ctx, tx, 1) == nil || tx.Commit() == nil {
			p.Error("a failed transaction has committed")
		}
	})
}
