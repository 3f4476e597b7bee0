//go:build !lockstep_no_postgres

package sqlconn

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"

	"github.com/jackc/pgx/v5"
)

// This file lets several queries of a pipelined transaction share an exchange.

// readAhead has the queries that were announced and not yet made. It belongs to one goroutine at a time.
type readAhead struct {
	announcing bool
	tx         *pipelinedTx
	queries    []*statement
}

// query returns nil and no error if the queue is sent, and the driver must make the query.
func (t *pipelinedTx) query(ctx context.Context, s *statement) (*bufferedRows, error) {
	if ctx.Value(joinedKey{}) == nil {
		return nil, t.send(ctx, nil)
	}
	s.rows = &bufferedRows{}
	ahead, _ := ctx.Value(readAheadKey{}).(*readAhead)
	if ahead != nil && ahead.announcing {
		ahead.tx, ahead.queries, t.queue = t, append(ahead.queries, s), append(t.queue, s)
		return &bufferedRows{}, t.failure
	}
	announced := ahead.take(t, s)
	switch {
	case announced == nil:
		return s.rows, t.send(ctx, s)
	case announced.rows.complete:
		return announced.rows, t.failure
	}
	return announced.rows, t.send(ctx, nil)
}

func (ahead *readAhead) take(t *pipelinedTx, like *statement) *statement {
	if ahead == nil || ahead.tx != t {
		return nil
	}
	i := slices.IndexFunc(ahead.queries, func(s *statement) bool { return s.query == like.query && reflect.DeepEqual(s.args, like.args) })
	if i < 0 {
		return nil
	}
	found := ahead.queries[i]
	ahead.queries = slices.Delete(ahead.queries, i, i+1)
	return found
}

// bufferedRows is a query's whole result.
type bufferedRows struct {
	columns  []string
	rows     [][]any
	complete bool
}

func (b *bufferedRows) fill(rows pgx.Rows) (err error) {
	for _, field := range rows.FieldDescriptions() {
		b.columns = append(b.columns, field.Name)
	}
	for err == nil && rows.Next() {
		var values []any
		values, err = rows.Values()
		b.rows = append(b.rows, values)
	}
	rows.Close()
	err = errors.Join(err, rows.Err())
	b.complete = err == nil
	return err
}

// Columns implements driver.Rows.
func (b *bufferedRows) Columns() []string { return b.columns }

// Close implements driver.Rows.
func (b *bufferedRows) Close() error { return nil }

// Next implements driver.Rows.
func (b *bufferedRows) Next(into []driver.Value) error {
	if len(b.rows) == 0 {
		return io.EOF
	}
	for i, value := range b.rows[0] {
		switch v := value.(type) {
		case int16:
			into[i] = int64(v)
		case int32:
			into[i] = int64(v)
		case nil, int64, bool, string, []byte:
			into[i] = v
		default:
			return fmt.Errorf("column %s of a pipelined query has the unsupported type %T", b.columns[i], v)
		}
	}
	b.rows = b.rows[1:]
	return nil
}
