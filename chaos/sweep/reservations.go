package sweep

import (
	"slices"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/internal/accounttable"
)

// dropReservations leaves out the transactions in which a sidecar has reserved ids. The sweep takes every other for a transfer.
func (r *reading) dropReservations() {
	reserves := map[string]bool{}
	for _, t := range slices.Concat(r.books[0].Transfers, r.books[1].Transfers) {
		if accounttable.IsRowless(t.Debit) || accounttable.IsRowless(t.Credit) {
			reserves[t.Gid] = true
			delete(r.rows, t.Gid)
		}
	}
	for i := range r.books {
		b := &r.books[i]
		b.Transfers = slices.DeleteFunc(b.Transfers, func(t check.Transfer) bool { return reserves[t.Gid] })
		b.Entries = slices.DeleteFunc(b.Entries, func(e check.Entry) bool { return reserves[e.Gid] })
		b.Rows = slices.DeleteFunc(b.Rows, func(row check.Row) bool { return reserves[row.Gid] })
	}
}
