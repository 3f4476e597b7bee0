// Package projection connects package replicated to a table that was not designed for it, as the sidecar's tables are.
//
// Such a row shows only what its columns and constraints admit. The account's record has the whole state, and every decision
// about money is checked against the record. A row that shows less can therefore refuse a try, but never permit one.
package projection

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/internal/bulk"
	"github.com/lockstep-tx/lockstep/region/history"
)

// ErrEarly marks the rejection of a row that may only have arrived before another, such as its parent.
var ErrEarly = errors.New("the row waits for another")

// Table is the team's table. S is the state of an account.
type Table[S any] interface {
	Rows
	// Complete returns the recorded state, except for the columns in which the row does not show it. It may change recorded.
	Complete(id string, row, recorded S) S
	// Opening returns the state with which an existing row is adopted.
	Opening(id string, row S) (S, error)
	// Write returns, by id, why the database has rejected all or part of a change that is not Exact.
	Write(ctx context.Context, tx *sql.Tx, changes []Change[S]) (rejected map[string]error, _ error)
}

// Rows has the methods of Table that do not depend on the state's type.
type Rows interface {
	// List returns the ids that follow one, in the table's order. A nil after is the start.
	List(ctx context.Context, q bulk.Querier, after *string, limit int) ([]string, error)
	// Admit returns barrier.ErrRefused for a new try whose confirm the database would reject. Any other error ends the transaction.
	Admit(ctx context.Context, tx *sql.Tx, k barrier.BranchKey, payload string) error
	// PostedNeedsRow reports whether Table.Posted skips something for an account without a row.
	PostedNeedsRow() bool
	// Answer serves the names in a coordinator's Read that are questions to the table, and not accounts.
	Answer(ctx context.Context, names []string) (map[string]json.RawMessage, error)
}

// HistoryTables is a Table with tables that its postings append to. It serves the actions of history.Tables.
type HistoryTables interface {
	// HasHistoryTables reports whether any table is copied and compared.
	HasHistoryTables() bool
	ListHistoryRows(ctx context.Context, from history.RowCursor) (history.RowList, error)
	// HistoryRowStates leaves IsPosted to its caller.
	HistoryRowStates(ctx context.Context, tx *sql.Tx, query history.RowQuery) (history.RowStates, error)
	ReadHistoryRows(ctx context.Context, query history.RowQuery) (history.Rows, error)
	WriteHistoryRows(ctx context.Context, rows history.Rows) (rejection string, _ error)
	// RemoveHistoryRows deletes the rows of a posting that a repair removes, in the repair's transaction.
	RemoveHistoryRows(ctx context.Context, tx *sql.Tx, k barrier.BranchKey) error
}

// Change is a row to write.
type Change[S any] struct {
	ID    string
	State S
	// Before is the row as it was read, and Completed the result of Complete for it. Both are nil if the row is missing.
	Before, Completed *S
	// Overwrites means that a repair, and not a branch, has produced the state.
	Overwrites bool
	// Exact requires an error if the database cannot take the state. Otherwise that part is left out, so that it stops no
	// confirm, handover or recovery.
	Exact bool
}

// Adopter is a Table whose existing rows get their records from transactions. Until that is complete, a row without a record is no drift.
type Adopter interface {
	// AdoptionAccount names the account whose state says whether the adoption is complete.
	AdoptionAccount() string
	// IsAdopted takes that account's state as JSON.
	IsAdopted(state []byte) (bool, error)
}
