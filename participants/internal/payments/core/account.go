package core

import (
	"cmp"
	"slices"
)

// The statuses of a buyer.
const (
	StatusOpen   = "open"
	StatusFrozen = "frozen"
	StatusClosed = "closed"
)

// Account is the replicated state of any kind of account. Branches only add to its counters and sets, so they commute.
type Account struct {
	// Pending are the events whose transactions are open. Events are the committed ones.
	Pending Events `json:"pending,omitempty"`
	Events  Events `json:"events,omitempty"`

	// Amounts are in minor units, or in items for an article.
	Deposited int64 `json:"deposited,omitempty"` // after the opening
	Received  int64 `json:"received,omitempty"`  // a merchant's income, a buyer's refunds
	Spent     int64 `json:"spent,omitempty"`     // a buyer's payments, a merchant's refunds, sold items
	Reserved  int64 `json:"reserved,omitempty"`  // items of unpaid orders
	Held      int64 `json:"held,omitempty"`      // open debits
	Incoming  int64 `json:"incoming,omitempty"`  // open credits

	Holds  int64 `json:"holds,omitempty"` // the number of open debits and credits
	Points int64 `json:"points,omitempty"`

	// Claims counts the channel payments that hold an order or may still credit a buyer, and Collected those that have paid an order; see stake.go.
	Claims    int64 `json:"claims,omitempty"`
	Collected int64 `json:"collected,omitempty"`
	// Unrelated counts those of an order's Claims that are for a top-up or for another order's reservation.
	Unrelated int64 `json:"unrelated,omitempty"`
	// ChargedBack sums the debits that needed no funds. A buyer may owe up to that much.
	ChargedBack int64 `json:"charged_back,omitempty"`
	// Uses is a payer's recent history at one merchant; see uses.go.
	Uses *Uses `json:"uses,omitempty"`

	// Altered marks a row that was changed outside the service. It makes the row differ from its record, so drift reports it.
	Altered bool `json:"altered,omitempty"`
}

// Events is a set, sorted by gid.
type Events []Event

// With adds an event unless its gid is there. It may change the array of all.
func (all Events) With(e Event) Events {
	i, found := slices.BinarySearchFunc(all, e, func(a, b Event) int { return cmp.Compare(a.Gid, b.Gid) })
	if found {
		return all
	}
	return slices.Insert(all, i, e)
}

func (all Events) without(gid string) Events {
	return all.Where(func(e Event) bool { return e.Gid != gid })
}

// Where returns the matching events.
func (all Events) Where(match func(Event) bool) (found Events) {
	for _, e := range all {
		if match(e) {
			found = append(found, e)
		}
	}
	return found
}

// first returns the first matching event, or the zero event.
func (all Events) first(match func(Event) bool) Event {
	if i := slices.IndexFunc(all, match); i >= 0 {
		return all[i]
	}
	return Event{}
}

// Any reports whether an event matches.
func (all Events) Any(match func(Event) bool) bool { return slices.ContainsFunc(all, match) }

// Opening returns nil until the account is opened.
func (a Account) Opening() *Opening { return a.openedBy().Open }

// openedBy is the same in every region if a failover left two openings. One with an author is in the books, so it takes precedence.
func (a Account) openedBy() Event {
	if booked := a.Events.first(func(e Event) bool { return e.Open != nil && e.Author != nil }); booked.Open != nil {
		return booked
	}
	return a.Events.first(func(e Event) bool { return e.Open != nil })
}

// Funds is everything that was ever credited.
func (a Account) Funds() int64 {
	return cmp.Or(a.Opening(), &Opening{}).Balance + a.Deposited + a.Received
}

// Available is what a new debit can take.
func (a Account) Available() int64 { return a.Funds() - a.Spent - a.Held - a.Reserved }

// Status returns a buyer's status and the Sequence of its next change.
func (a Account) Status() (status string, next int) {
	status = StatusOpen
	for _, e := range a.Events {
		if e.Status != "" && e.Sequence >= next {
			status, next = e.Status, e.Sequence+1
		}
	}
	return status, next
}
