package protocol

import (
	"encoding/json"
	"errors"
	"fmt"
)

// BranchKey names a branch.
type BranchKey struct {
	Gid    string `json:"gid"`
	Branch string `json:"branch"`
}

// Inspected is a database's answer about one branch on the route Inspect.
type Inspected struct {
	Gid    string `json:"gid"`
	Branch string `json:"branch"`
	// Ops maps each barrier row's operation to the operation that wrote it. A cancel without a try writes the try's row.
	Ops map[string]string `json:"ops"`
	// Books is nil if the participant does not report its ledger, or has compacted the entry.
	Books *Books `json:"books,omitempty"`
	// Forgotten means that the branch's rows may have been cleaned, so their absence proves nothing.
	Forgotten bool `json:"forgotten,omitempty"`
	// KeptSinceMillis is set if there are no rows and the gid has no time. Rows from before this Unix time may have been deleted.
	KeptSinceMillis int64 `json:"kept_since_ms,omitempty"`
	// Slots are those under which an ended branch of replicated accounts is recorded. It is nil for any other branch.
	Slots []int `json:"slots,omitzero"`
	// Unverified means that the branch has a posted entry, but nothing proves that its account's state includes that entry.
	// Only Client.InspectWithProof asks for it.
	Unverified bool `json:"unverified,omitempty"`
	// ChecksRepeats means that the participant needs no barrier row to recognize a repeated apply, and stops the account if it
	// cannot tell. Only Client.InspectWithProof asks for it.
	ChecksRepeats bool `json:"checks_repeats,omitempty"`
}

// Tried reports whether the barrier proves that the try ran. A row that a cancel or a fence wrote only keeps a try out.
func (in *Inspected) Tried() bool { return in.Ops[OpTry] == OpTry }

// Confirmed reports whether the barrier has taken a confirm or an apply. That proves a commit, even if the posting was lost since.
func (in *Inspected) Confirmed() bool { return in.Ops[OpConfirm] != "" }

// Cancelled reports whether the barrier has taken a cancel or a compensation.
func (in *Inspected) Cancelled() bool { return in.Ops[OpCancel] != "" || in.Ops[OpCompensate] != "" }

// State returns the state of a TCC branch in the ledger, or "" if the ledger has no entry. The barrier stands in for a ledger that
// is not reported, because the two change in one local transaction.
func (in *Inspected) State() string {
	switch {
	case in.Books != nil:
		return in.Books.State
	case in.Confirmed():
		return Posted
	}
	return ""
}

// Posted reports whether the database proves that it has the effect of a confirm, or of a saga's action that was not compensated.
// False does not prove the opposite, because rows may have been cleaned or lost.
func (in *Inspected) Posted() bool {
	return in.State() == Posted || in.Ops[OpAction] == OpAction && !in.Cancelled()
}

// Absent reports whether neither the barrier nor a reported ledger has anything of the branch.
func (in *Inspected) Absent() bool {
	return in.Books != nil && in.Books.State == "" && len(in.Ops) == 0
}

// The values of Books.State. It is "" if the ledger has no entry.
const (
	Pending = "pending"
	Posted  = "posted"
	Voided  = "voided"
	// Unreadable is never sent. It marks a participant that describes its ledger in a form of its own.
	Unreadable = "unreadable"
)

// Books is what a participant's ledger has of a branch.
type Books struct {
	State   string   `json:"state"`
	Legs    []Leg    `json:"legs,omitempty"`
	Entries []Effect `json:"entries,omitempty"`
	// Account is set for a voided entry of replicated accounts. Older releases leave it empty.
	Account string `json:"account,omitempty"`
	// Altered means that the transfer does not match the digest of its try.
	Altered bool `json:"altered,omitempty"`
	// Again names further postings of the same branch.
	Again   []string      `json:"again,omitempty"`
	Damaged *DamagedEntry `json:"damaged,omitempty"`
}

// UnmarshalJSON accepts any JSON, so that a ledger in another form does not hide the barrier's rows.
func (b *Books) UnmarshalJSON(raw []byte) error {
	type plain Books
	err := json.Unmarshal(raw, (*plain)(b))
	if _, otherForm := errors.AsType[*json.UnmarshalTypeError](err); otherForm {
		*b = Books{State: Unreadable}
		return nil
	}
	return err
}

// Leg is a transfer between two accounts.
type Leg struct {
	Debit    string `json:"debit"`
	Credit   string `json:"credit"`
	Amount   int64  `json:"amount"`
	Currency string `json:"currency"`
}

// Effect is what a confirm does to one account. Amount is in minor units.
type Effect struct {
	Account  string `json:"account"`
	Amount   int64  `json:"amount"`
	Currency string `json:"currency"`
	Debit    bool   `json:"debit"`
}

func (e Effect) String() string {
	verb := "credits"
	if e.Debit {
		verb = "debits"
	}
	return fmt.Sprintf("%s %s by %d %s", verb, e.Account, e.Amount, e.Currency)
}

// DamagedEntry is a stored entry that does not match its checksum.
type DamagedEntry struct {
	Effect
	Handler  string `json:"handler"`
	Payload  string `json:"payload"`
	State    string `json:"state"`
	Checksum string `json:"checksum"`
	Computed string `json:"computed"`
}
