package drift

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/seed"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/registry"
)

// confirmed writes the barrier rows of confirmed branches that are no business of the wallets: the table is shared.
func (w *world) confirmed(gids []string) {
	w.t.Helper()
	b, err := barrier.New(w.db, w.d.Dialect, barrier.Options{Schema: w.schema})
	if err != nil {
		w.t.Fatal(err)
	}
	var rows []string
	for _, gid := range gids {
		for _, op := range []string{"try", "confirm"} {
			rows = append(rows, fmt.Sprintf("('tcc', '%s', '01', '%s', '01', '%s')", gid, op, op))
		}
	}
	w.exec("INSERT INTO " + b.Table() + " (trans_type, gid, branch_id, op, barrier_id, reason) VALUES " + strings.Join(rows, ", "))
}

// merchants has another participant in the wallets' database, with confirmed branches of so many transactions.
func (w *world) merchants(n int) {
	w.t.Helper()
	w.rec.Table = registry.NewTable(append(w.rec.Table.All(), registry.Participant{Name: "merchants", Endpoints: map[string]string{"east": "http://merchants.test"}}))
	from := len(w.rows)
	var gids []string
	for i := range n {
		gid := fmt.Sprintf("0-merchant-%s-%d", w.name, i) // before the wallets' own
		gids = append(gids, gid)
		w.rows = append(w.rows, w.maker.Row(sample.Payment{Gid: txn.Gid(gid), BegunAt: begin, Branches: []txn.Branch{{ID: "01", Confirm: "lockstep://merchants/order/confirm",
			Cancel: "lockstep://merchants/order/cancel", Two: txn.OpState{Status: txn.OpDone, Attempts: 1, DoneAt: begin}}}}))
	}
	w.record(from)
	w.confirmed(gids)
}

func (w *world) counter(account string, by int64) {
	w.t.Helper()
	if _, err := seed.Counter(w.t.Context(), w.db, w.d, account, by); err != nil {
		w.t.Fatal(err)
	}
}

// TestAnotherParticipantsBranchesKeepNoCounterFromItsRepair: a barrier's table is shared, and what another participant has confirmed is in no
// ledger. What is missing in this one is found behind however many of them.
func TestAnotherParticipantsBranchesKeepNoCounterFromItsRepair(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	for kind := range databases {
		t.Run(kind, func(t *testing.T) {
			w := newWorld(t, kind, a)
			before, right := w.whole(), w.balances()
			w.merchants(1100)
			wantRight := func(what string) {
				t.Helper()
				if again := w.later(); len(again) != 0 || w.whole() != before || w.balances() != right {
					t.Fatalf("%s: after the repair: %s", what, text(again))
				}
				w.sound()
			}
			w.counter("eve", 700)
			w.apply(w.later())
			wantRight("a counter")

			// As two sides of a lost payment look: the records tell that none is lost.
			w.counter("eve", 700)
			w.exec("UPDATE ledger_account SET debits_posted = debits_posted + 700 WHERE id = 'bob'")
			w.apply(w.later())
			wantRight("two counters")

			lost := w.committed[3]
			w.loseEntries(lost)
			w.exec("DELETE FROM ledger_transfer WHERE id = '" + lost.Gid + ":" + lost.Branch + "'")
			if found := w.later(); found[0].Class != reconcile.EffectMissing || found[0].Gid != lost.Gid {
				t.Fatalf("%s", text(found))
			}
			w.apply(w.later())
			wantRight("a lost payment")

			// What nobody knows may be a payment that is lost, where it could explain what the counters have too much.
			w.confirmed([]string{"0-nobodys"})
			w.counter("eve", 700)
			w.apply(w.later())
			wantRight("a counter beside a branch that nobody knows")
			w.counter("eve", 700)
			w.exec("UPDATE ledger_account SET debits_posted = debits_posted + 700 WHERE id = 'bob'")
			if found := w.later(); len(found) != 2 || len(reconcile.Plan(found)) != 0 || !strings.Contains(found[0].Text, "0-nobodys") {
				t.Errorf("%s", text(found))
			}
		})
	}
}
