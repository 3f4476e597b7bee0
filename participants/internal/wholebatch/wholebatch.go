// Package wholebatch is the contract by which package branch hands all calls of a local transaction to package replicated.
package wholebatch

import (
	"context"
	"database/sql"
	"errors"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// After each of these errors, the call has changed nothing and may be repeated.
var (
	// ErrLocked means that another database transaction keeps a row of the call's account locked.
	ErrLocked = errors.New("is locked by another database transaction; repeat the call")
	// ErrChanged means that another process changed the account after this transaction first looked at the database.
	ErrChanged = errors.New("was changed concurrently; repeat the call")
	// ErrBeingRead means that the call waits for a background read of its account's history.
	ErrBeingRead = errors.New("is being checked for an earlier posting of this branch; repeat the call")
)

// UnprovenError fails a call that may have been posted before. The call's transaction is rolled back, so its account is stopped in another.
type UnprovenError struct {
	Cause       error
	StopAccount func(context.Context) error
}

func (e UnprovenError) Error() string { return e.Cause.Error() }
func (e UnprovenError) Unwrap() error { return e.Cause }

// Call is a branch call that has passed the barrier.
type Call struct {
	*barrier.Call
	// Branch is the name under which the branch is served. Payload has that branch's payload type.
	Branch  string
	Payload any
}

// Runner runs calls of different branches and operations together.
type Runner interface {
	// Runs reports whether the branch's calls belong to this Runner.
	Runs(branch string) bool
	// RunBatch returns each call's result. A call that fails has written nothing. After an error, the caller must roll back.
	RunBatch(ctx context.Context, tx *sql.Tx, calls []Call) ([]error, error)
	// ReplacesRows reports whether new calls should be barrier.Call.Replaceable.
	ReplacesRows() bool
	// CheckPayload fails if a call needs a program that knows all of its payload's fields.
	CheckPayload(branch, op string, payload []byte) error
	// MayBeLocked reports whether a payload's account was locked recently. Its calls should run one by one.
	MayBeLocked(payload []byte) bool
	// StopReads ends the background reads, and waits for them.
	StopReads()
}
