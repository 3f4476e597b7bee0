package sqlconn

import (
	"context"
	"sync/atomic"
)

// This file has what callers tell a PostgreSQL connection about their statements. It needs no driver.

var pipelining atomic.Bool

// EnablePipelining applies to new connections of OpenPostgres. It is off in users' programs, which may need the driver's own connection type.
func EnablePipelining() { pipelining.Store(true) }

type queuedKey struct{}

// Queued returns a context for one call of BeginTx or ExecContext whose result the caller does not need. It must be a single
// statement. The call may return before the statement is sent, and a later call of the transaction then returns its error.
func Queued(ctx context.Context) context.Context { return context.WithValue(ctx, queuedKey{}, true) }

type (
	joinedKey    struct{}
	readAheadKey struct{}
)

// Joined returns a context for one call of QueryContext that may share an exchange with the queued statements. The result must fit
// in memory, and have only text, bytes, integers and booleans.
func Joined(ctx context.Context) context.Context { return context.WithValue(ctx, joinedKey{}, true) }

// ReadAhead announces the Joined queries that are about to be made in a PostgreSQL transaction that began with Queued.
//
// announce makes them with the context that it gets, by QueryContext or ExecContext. They are then only queued, and return no rows. A query with the returned
// context, the same text and the same arguments takes the real result, once. That result is from the time of the announcement, so the
// caller must already have queued the statements that take its locks, and must not write those rows in between.
// Without pipelining, announce is not called.
func ReadAhead(ctx context.Context, announce func(context.Context) error) (context.Context, error) {
	if !pipelining.Load() {
		return ctx, nil
	}
	ahead := &readAhead{announcing: true}
	ctx = context.WithValue(ctx, readAheadKey{}, ahead)
	err := announce(ctx)
	ahead.announcing = false
	return ctx, err
}

// IsAnnouncing reports whether ctx is that of a running announce function.
func IsAnnouncing(ctx context.Context) bool {
	ahead, _ := ctx.Value(readAheadKey{}).(*readAhead)
	return ahead != nil && ahead.announcing
}

// Unsized hides the length of an array parameter, such as $1::text[], from PostgreSQL's planner. The planner otherwise finds its plan
// for a short array cheaper than the cached one, and plans a prepared statement again at every call. That costs more than running it.
func Unsized(array string) string { return "(SELECT " + array + ")" }
