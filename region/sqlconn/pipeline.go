//go:build !lockstep_no_postgres

package sqlconn

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"
)

// This file sends several statements of a PostgreSQL transaction in one exchange. Under light load, waking the server and the
// client costs more than running a statement.
//
// A transaction has the same effect as without it, because:
//  1. The server runs the same statements in the same order, each with its own snapshot.
//  2. A queued statement is sent before any later one, and before the commit.
//  3. If a queued statement fails, so does everything after it except the rollback. Its caller was told that it succeeded,
//     so no savepoint may undo it while the rest commits.

func isQueued(ctx context.Context) bool { return ctx.Value(queuedKey{}) != nil }

// pipelinedConn needs no lock, because database/sql serializes the calls to a connection.
type pipelinedConn struct {
	*stdlib.Conn
	// isSimple means that it uses the simple protocol.
	isSimple bool
	// tx is nil outside a transaction that began with Queued.
	tx *pipelinedTx
}

type pipelinedTx struct {
	owner *pipelinedConn
	// ctx is that of BeginTx. database/sql gives Commit and Rollback none.
	ctx   context.Context
	queue []*statement
	// failure is the error of a queued statement.
	failure error
}

type statement struct {
	query string
	args  []any
	// rows gets the result of a query, and tag that of any other statement.
	rows *bufferedRows
	tag  pgconn.CommandTag
}

func newStatement(query string, args []driver.NamedValue) *statement {
	s := &statement{query: query, args: make([]any, len(args))}
	for i, arg := range args {
		s.args[i] = arg.Value
	}
	return s
}

var beginStatements = map[driver.TxOptions]string{
	{}: "begin",
	{Isolation: driver.IsolationLevel(sql.LevelReadCommitted)}:                  "begin isolation level read committed",
	{Isolation: driver.IsolationLevel(sql.LevelRepeatableRead), ReadOnly: true}: "begin isolation level repeatable read read only",
}

// BeginTx implements driver.ConnBeginTx.
func (c *pipelinedConn) BeginTx(ctx context.Context, options driver.TxOptions) (driver.Tx, error) {
	begin := beginStatements[options]
	if begin == "" || !isQueued(ctx) || c.Conn.Conn().IsClosed() {
		tx, err := c.Conn.BeginTx(ctx, options)
		if err != nil {
			return nil, err
		}
		return unqueuedTx{tx, c, ctx}, nil
	}
	c.tx = &pipelinedTx{owner: c, ctx: ctx, queue: []*statement{{query: begin}}}
	return c.tx, nil
}

// PrepareContext implements driver.ConnPrepareContext. The driver's statements would bypass the queue.
func (c *pipelinedConn) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	if c.tx != nil {
		if err := c.tx.send(ctx, nil); err != nil {
			return nil, err
		}
	}
	prepared, err := c.Conn.PrepareContext(ctx, query)
	if err != nil {
		return nil, err
	}
	return preparedStatement{prepared, c, query}, nil
}

type preparedStatement struct {
	driver.Stmt
	conn  *pipelinedConn
	query string
}

// ExecContext implements driver.StmtExecContext.
func (s preparedStatement) ExecContext(ctx context.Context, args []driver.NamedValue) (driver.Result, error) {
	return s.conn.ExecContext(ctx, s.query, args)
}

// QueryContext implements driver.StmtQueryContext.
func (s preparedStatement) QueryContext(ctx context.Context, args []driver.NamedValue) (driver.Rows, error) {
	return s.conn.QueryContext(ctx, s.query, args)
}

// ExecContext implements driver.ExecerContext.
func (c *pipelinedConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	switch t := c.tx; {
	case t == nil:
	case IsAnnouncing(ctx) && ctx.Value(joinedKey{}) != nil:
		_, err := t.query(ctx, newStatement(query, args))
		return driver.ResultNoRows, err
	case isQueued(ctx):
		t.queue = append(t.queue, newStatement(query, args))
		return driver.ResultNoRows, t.failure
	case len(t.queue) > 0 && len(args) > 0 && !slices.ContainsFunc(args, isDriverOption): // Other texts may have several statements.
		last := newStatement(query, args)
		err := t.send(ctx, last)
		return driver.RowsAffected(last.tag.RowsAffected()), err
	default:
		if err := t.send(ctx, nil); err != nil {
			return nil, err
		}
	}
	return c.Conn.ExecContext(ctx, query, args)
}

func isDriverOption(arg driver.NamedValue) bool {
	_, is := arg.Value.(pgx.QueryExecMode)
	return is
}

// QueryContext implements driver.QueryerContext.
func (c *pipelinedConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	if c.tx != nil {
		if rows, err := c.tx.query(ctx, newStatement(query, args)); rows != nil || err != nil {
			return rows, err
		}
	}
	return c.Conn.QueryContext(ctx, query, args)
}

// send sends the queue, followed by last unless that is nil.
func (t *pipelinedTx) send(ctx context.Context, last *statement) error {
	all := t.queue
	t.queue = nil
	if last != nil {
		all = append(all, last)
	}
	if t.failure != nil || len(all) == 0 {
		return t.failure
	}
	var batch pgx.Batch
	for _, s := range all {
		batch.Queue(s.query, s.args...)
	}
	if t.owner.isSimple {
		batch.QueuedQueries[0].SQL = firstComment(all) + all[0].query
	}
	results := t.owner.Conn.Conn().SendBatch(ctx, &batch)
	for _, s := range all {
		if err := s.receive(results); err != nil {
			_ = results.Close() // It returns the same error.
			if s == last {
				return err
			}
			t.failure = explainQueued(s, last, err)
			return t.failure
		}
	}
	t.failure = results.Close()
	return t.failure
}

// firstComment returns the first comment with which a statement starts, or "". The simple protocol joins a batch into one text,
// and the sidecar's guard looks for its comment at the start of that text.
func firstComment(all []*statement) string {
	for _, s := range all {
		if comment, _, isClosed := strings.Cut(s.query, "*/"); isClosed && strings.HasPrefix(comment, "/*") {
			return comment + "*/ "
		}
	}
	return ""
}

var tableOfStatement = regexp.MustCompile(`(?is)^\s*(?:/\*.*?\*/\s*)?(?:WITH \w+ AS \()?(?:INSERT\s+INTO|UPDATE|DELETE\s+FROM|(?:SELECT|WITH)\b.*?\b(?:FROM|INTO))\s+([\w."]+)(?:\s|$)`)

// explainQueued names the table of the queued statement that failed, because a later statement's caller gets the error.
func explainQueued(failed, last *statement, err error) error {
	query := failed.query
	if unprepared, ok := errors.AsType[pgx.ErrPreprocessingBatch](err); ok { // The driver reports it with the batch's first result.
		query = unprepared.SQL()
	}
	match := tableOfStatement.FindStringSubmatch(query)
	if match == nil || last != nil && query == last.query && query != failed.query {
		return err
	}
	return fmt.Errorf("an earlier statement on the table %s failed: %w", match[1], err)
}

func (s *statement) receive(results pgx.BatchResults) (err error) {
	if s.rows == nil {
		s.tag, err = results.Exec()
		return err
	}
	rows, err := results.Query()
	if err != nil {
		return err
	}
	return s.rows.fill(rows)
}

// Commit implements driver.Tx.
func (t *pipelinedTx) Commit() error {
	commit := &statement{query: "commit"}
	if err := t.send(t.ctx, commit); err != nil {
		if rollbackErr := t.Rollback(); rollbackErr != nil {
			return fmt.Errorf("%w (and the rollback: %w)", err, rollbackErr)
		}
		return err
	}
	t.owner.tx = nil
	if commit.tag.String() != "COMMIT" {
		return pgx.ErrTxCommitRollback
	}
	return nil
}

// Rollback implements driver.Tx. It drops the queue.
func (t *pipelinedTx) Rollback() error {
	t.owner.tx = nil
	return t.owner.rollBack(t.ctx)
}
