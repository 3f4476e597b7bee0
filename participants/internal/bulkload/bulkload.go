// Package bulkload lets benchmarks produce the rows of package replicated without running calls.
package bulkload

import "github.com/lockstep-tx/lockstep/participants/branch"

// Account has the postings of an account so far.
type Account struct {
	Posted, Postings int64
}

// Posting is a confirmed branch.
type Posting struct {
	Gid, Branch, Handler, Payload string
	branch.Held
	AtMillis int64
}

// Encoder returns compact rows, with their values in the order of the table's columns.
type Encoder interface {
	// Entry returns a row of lockstep_entry, and adds it to the account.
	Entry(a *Account, p Posting) []any
	// Record returns a row of lockstep_account. The states are JSON.
	Record(id string, a Account, opening, state string) ([]any, error)
}

// NewEncoder takes a Table.Name. Package replicated sets it, which keeps the encoder out of its public API.
var NewEncoder func(table string) Encoder
