package drift

import (
	"math/rand/v2"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/seed"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// balances are all accounts' counters.
func (w *world) balances() string {
	w.t.Helper()
	rows, err := w.db.Query("SELECT id, debits_pending, debits_posted, credits_pending, credits_posted FROM ledger_account ORDER BY id, shard")
	if err != nil {
		w.t.Fatal(err)
	}
	defer rows.Close()
	var all []any
	for rows.Next() {
		var id string
		var n [4]int64
		if err := rows.Scan(&id, &n[0], &n[1], &n[2], &n[3]); err != nil {
			w.t.Fatal(err)
		}
		all = append(all, id, n)
	}
	return text(all)
}

// moveByHand moves a payment's rows to another account, with its counters or without.
func (w *world) moveByHand(at seed.Target, variant string) {
	w.t.Helper()
	n := uint64(0)
	for (rand.New(rand.NewPCG(n, 1)).IntN(2) == 0) != (variant == "rows") {
		n++
	}
	if p := w.plant(seed.D08, at, rand.New(rand.NewPCG(n, 1))); p.Variant != variant {
		w.t.Fatalf("planted %s", text(p))
	}
}

// TestCountersAreNotSetByRowsThatWereMovedLongAgo (D08): entries and transfers agree with each other, and only the counters are right. No
// window has the payment any more; the digest of its try proves whose it was, also where its body is trimmed.
func TestCountersAreNotSetByRowsThatWereMovedLongAgo(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	for kind := range databases {
		for name, trimmed := range map[string]bool{"kept": false, "trimmed": true} {
			t.Run(kind+"/"+name, func(t *testing.T) {
				w := newWorld(t, kind, a)
				if trimmed {
					if _, err := w.j.Trim(t.Context(), begin+50_000, 0, 1000); err != nil {
						t.Fatal(err)
					}
				}
				for _, i := range []int{2, 3} { // a payer's side, and a payee's
					at, before, right := w.committed[i], w.whole(), w.balances()
					w.moveByHand(at, "rows")
					found := w.later()
					if len(found) != 1 || found[0].Class != reconcile.WrongAccount || found[0].Gid != at.Gid || found[0].Branch != at.Branch {
						t.Errorf("%s", text(found))
					}
					w.apply(found)
					if w.balances() != right {
						t.Fatalf("the counters were right:\n%s\nand are\n%s", right, w.balances())
					}
					if again := w.later(); len(again) != 0 || w.whole() != before {
						t.Fatalf("after the repair: %s", text(again))
					}
				}
				w.sound()
			})
		}
	}
}
