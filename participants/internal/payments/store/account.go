package store

import (
	"bytes"
	"errors"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// Record is one version of a document. Version 0 means that the document does not exist.
type Record struct {
	Version int64  `json:"version,omitempty"`
	Data    string `json:"data,omitempty"`
	// DueMS is when the document needs background work, or 0. A negative value lists it for operators.
	DueMS     int64 `json:"due_ms,omitempty"`
	CreatedMS int64 `json:"created_ms,omitempty"`
	UpdatedMS int64 `json:"updated_ms,omitempty"`
}

// Account is the replicated state: the newest version of a document, and counters.
type Account struct {
	Record
	Counters map[string]int64 `json:"counters,omitempty"`
	// Writes counts the committed versions. It exceeds Version only if a decision was lost and a version was written twice.
	Writes int64 `json:"writes,omitempty"`
	// Pending counts the open transactions that write a version.
	Pending int64 `json:"pending,omitempty"`
	// Altered marks a row that was changed outside the service, so that drift reports it.
	Altered bool `json:"altered,omitempty"`
}

// Change is the payload of the only branch.
type Change struct {
	Account string `json:"account"`
	// Write replaces the version before it. The try fails if that is not the current version.
	Write *Record          `json:"write,omitempty"`
	Add   map[string]int64 `json:"add,omitempty"`
}

// branchName is stored with every transaction.
const branchName = "change"

// Branch commutes: the highest version wins and counters add. It is no debit, because a failover loses no global decision.
var Branch = replicated.Branch[Account, Change]{
	Effect: func(c Change) branch.Held { return branch.Held{Account: c.Account} },
	Check: func(a Account, c Change) error {
		if c.Write != nil && (a.Pending > 0 || c.Write.Version != a.Version+1) {
			return errors.New("the record has changed: another writer was first. This is harmless, because the service reads it again")
		}
		return nil
	},
	Try:    func(a *Account, c Change) { a.Pending += c.writes() },
	Cancel: func(a *Account, c Change) { a.Pending -= c.writes() },
	Confirm: func(a *Account, c Change) {
		a.Pending, a.Writes = a.Pending-c.writes(), a.Writes+c.writes()
		if w := c.Write; w != nil && (w.Version > a.Version || w.Version == a.Version && bytes.Compare(Encode(w), Encode(a.Record)) > 0) {
			a.Record = *w
		}
		for name, n := range c.Add {
			if a.Counters == nil {
				a.Counters = map[string]int64{}
			}
			if a.Counters[name] += n; a.Counters[name] == 0 {
				delete(a.Counters, name)
			}
		}
	},
}

func (c Change) writes() int64 {
	if c.Write == nil {
		return 0
	}
	return 1
}
