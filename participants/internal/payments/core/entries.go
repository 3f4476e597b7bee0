package core

import (
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/inventory"
	"github.com/lockstep-tx/lockstep/participants/mutant"
)

// Entry is a committed payment or refund, as the merchant's book and the subscribers see it.
type Entry struct {
	// ID is the same in every region and for every retry. Charge is the ID of a refund's payment.
	ID, Charge                           string
	Merchant, Payment, OrderNo, RefundNo string
	Buyer, Currency                      string
	Amount, AtMS                         int64
	Items                                []inventory.Item
	// Duplicate marks a second charge of an order, and the refund that returns it.
	Duplicate, Imported bool

	Question string // see PostedQuestion
	// Transfer is set for an entry of the platform's book.
	Transfer *Transfer
}

// EntriesOf returns what an account of any kind has for the books.
func EntriesOf(id string, a Account) (all []Entry) {
	if kind, _, _ := SplitID(id); !LogsTransfers(kind) {
		return a.Entries()
	}
	for _, t := range a.Transfers() {
		if t.Author != nil {
			all = append(all, Entry{ID: t.ID, Merchant: accounting.PlatformName, Buyer: t.Buyer, Currency: t.Author.Currency, Amount: max(t.Amount, -t.Amount), AtMS: t.AtMS, Transfer: &t})
		}
	}
	return all
}

// ToBuyers returns what the entry adds to the sum of all buyers' balances.
func (e Entry) ToBuyers() int64 {
	switch {
	case e.Transfer != nil && e.Transfer.To != "":
		return 0
	case e.Transfer != nil:
		return e.Transfer.Amount
	case e.Charge != "":
		return e.Amount
	}
	return -e.Amount
}

// EntryID identifies one transaction of a payment. It is part of the stored format.
func EntryID(paymentID, gid string) string { return paymentID + "-" + Digest(gid)[:12] }

// Entries omits a commit until the log has its time, and a refund until the log has its payment.
func (a Account) Entries() (all []Entry) {
	for _, e := range a.Events.Where(Event.MovesMoney) {
		charge := e
		if e.Refund != nil {
			charge = a.chargeOf(e.Refund)
		}
		atMS, known := a.committedAt(e)
		if charge.Pay == nil || !known {
			continue
		}
		_, ref, merchant := SplitID(e.Account)
		idOf := func(e Event) string { return EntryID(PaymentPrefix+ref, e.Gid) }
		entry := Entry{
			ID: idOf(e), Merchant: merchant, Payment: PaymentPrefix + ref, OrderNo: charge.Pay.OrderNo, Buyer: charge.Pay.Buyer, Currency: charge.Pay.Currency,
			AtMS: atMS, Imported: e.Imported, Question: e.PostedQuestion(),
		}
		if r := e.Refund; r != nil {
			entry.Charge, entry.RefundNo = idOf(charge), r.RefundNo
			entry.Amount, entry.Items, entry.Duplicate = r.Amount, r.Items, r.Duplicate
		} else {
			entry.Amount, entry.Items = e.Pay.Amount, slices.Concat(e.Pay.Items, e.Reserved)
			entry.Duplicate = e.Gid != a.Charge().Gid
		}
		all = append(all, entry)
	}
	return all
}

func (a Account) committedAt(e Event) (atMS int64, known bool) {
	if e.Stamp != nil {
		return e.Stamp.AtMS, true
	}
	o := a.outcome(e.Operation)
	return max(o.DecidedMS, o.CreatedMS), o.Complete
}

// A commit is durable if it survives the loss of a region.
//
// An order's log does not prove that: its home gets the confirm directly, while only the payer's region has the decision.
// The payer's own branch is confirmed in that region, and reaches any other only from a copy of the decision.
// A commit is therefore durable once two regions have posted that branch, or the only live region has.

// DurableAmong filters entries by every region's replies to their questions. An import has global durability.
func DurableAmong(entries []Entry, replies []*client.AccountValue) (durable []Entry) {
	live, copies := liveRegions(replies), map[string]int{}
	for _, reply := range replies {
		if live[reply.GetRegion()] && isYes(reply) {
			copies[reply.GetAccount()]++
		}
	}
	for _, e := range entries {
		if n := copies[e.Question]; e.Imported || n >= 2 || n == 1 && len(live) == 1 || mutant.On(mutant.BookBeforeDurable) {
			durable = append(durable, e)
		}
	}
	return durable
}
