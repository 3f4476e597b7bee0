package shop

import (
	"cmp"
	"slices"
)

// The statuses of a buyer.
const (
	statusOpen   = "open"
	statusFrozen = "frozen"
	statusClosed = "closed"
)

// account is the replicated state of any kind of account. Branches only add to its counters and sets, so they commute.
type account struct {
	// Pending are the events whose transactions are open. Events are the committed ones.
	Pending events `json:"pending,omitempty"`
	Events  events `json:"events,omitempty"`

	// Amounts are in minor units, or in items for an article.
	Deposited int64 `json:"deposited,omitempty"` // after the opening
	Received  int64 `json:"received,omitempty"`  // a merchant's income, a buyer's refunds
	Spent     int64 `json:"spent,omitempty"`     // a buyer's payments, a merchant's refunds, sold items
	Reserved  int64 `json:"reserved,omitempty"`  // items of unpaid orders
	Held      int64 `json:"held,omitempty"`      // open debits
	Incoming  int64 `json:"incoming,omitempty"`  // open credits

	Holds  int64 `json:"holds,omitempty"` // the number of open debits and credits
	Points int64 `json:"points,omitempty"`

	// Claims counts the channel payments that hold an order, and Collected those that have paid it; see channelsteps.go.
	Claims    int64 `json:"claims,omitempty"`
	Collected int64 `json:"collected,omitempty"`
	// Uses is a payer's recent history at one merchant; see velocity.go.
	Uses *uses `json:"uses,omitempty"`

	// Altered marks a row that was changed outside the service. It makes the row differ from its record, so drift reports it.
	Altered bool `json:"altered,omitempty"`
}

// events is a set, sorted by gid.
type events []event

func (all events) with(e event) events {
	i, found := slices.BinarySearchFunc(all, e, func(a, b event) int { return cmp.Compare(a.Gid, b.Gid) })
	if found {
		return all
	}
	return slices.Insert(all, i, e)
}

func (all events) without(gid string) events {
	return all.where(func(e event) bool { return e.Gid != gid })
}

func (all events) where(match func(event) bool) (found events) {
	for _, e := range all {
		if match(e) {
			found = append(found, e)
		}
	}
	return found
}

// first returns the first matching event, or the zero event.
func (all events) first(match func(event) bool) event {
	if i := slices.IndexFunc(all, match); i >= 0 {
		return all[i]
	}
	return event{}
}

func (all events) any(match func(event) bool) bool { return slices.ContainsFunc(all, match) }

// opening returns nil until the account is opened. If a failover left two openings, every region picks the same one.
func (a account) opening() *opening {
	return a.Events.first(func(e event) bool { return e.Open != nil }).Open
}

// funds is everything that was ever credited.
func (a account) funds() int64 {
	return cmp.Or(a.opening(), &opening{}).Balance + a.Deposited + a.Received
}

func (a account) available() int64 { return a.funds() - a.Spent - a.Held - a.Reserved }

// status returns a buyer's status and the Sequence of its next change.
func (a account) status() (status string, next int) {
	status = statusOpen
	for _, e := range a.Events {
		if e.Status != "" && e.Sequence >= next {
			status, next = e.Status, e.Sequence+1
		}
	}
	return status, next
}
