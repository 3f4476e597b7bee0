package drift

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/seed"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// exec changes the participant's database behind its back.
func (w *world) exec(statements ...string) {
	w.t.Helper()
	for _, s := range statements {
		if _, err := w.db.Exec(s); err != nil {
			w.t.Fatalf("%s: %v", s, err)
		}
	}
}

// loseEntries deletes the entries of a payment; the counters stay as they are.
func (w *world) loseEntries(at seed.Target) {
	w.t.Helper()
	id := at.Gid + ":" + at.Branch
	w.exec("INSERT INTO ledger_mending (id) VALUES ('"+id+"')", "DELETE FROM ledger_entry WHERE transfer_id = '"+id+"'", "DELETE FROM ledger_mending WHERE id = '"+id+"'")
}

// TestACounterIsNotSetWhileAnEffectIsMissing: a transfer and its entries are lost, and the counters are right. The entries agree with the
// transfers that are left; only the barrier proves that there was one more. To set the counters first would take the money away, in
// whatever window the look is.
func TestACounterIsNotSetWhileAnEffectIsMissing(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	looks := map[string]func(*world) []reconcile.Finding{"in its window": (*world).look, "in a later one": (*world).later}
	for kind := range databases {
		for name, look := range looks {
			t.Run(kind+"/"+name, func(t *testing.T) { lacksTransfer(t, newWorld(t, kind, a), look) })
		}
	}
}

func lacksTransfer(t *testing.T, w *world, look func(*world) []reconcile.Finding) {
	a := w.arbiter
	at, before := w.committed[3], w.whole()
	w.loseEntries(at)
	w.exec("DELETE FROM ledger_transfer WHERE id = '" + at.Gid + ":" + at.Branch + "'")
	spoiled := w.whole()
	plan := reconcile.Plan(look(w))
	if len(plan) != 3 || plan[0].Class != reconcile.EffectMissing || plan[0].Gid != at.Gid || plan[1].Account == "" || plan[2].Account == "" {
		t.Fatalf("%s", text(plan))
	}
	for i := range plan[1:] {
		if err := w.rec.Apply(t.Context(), a, &plan[1+i], w.now()); err == nil || !strings.Contains(err.Error(), "is confirmed and not posted") || w.whole() != spoiled {
			t.Fatalf("the counters were set by books that lack a transfer: %v", err)
		}
	}
	w.apply(look(w))
	if again := look(w); len(again) != 0 || w.whole() != before {
		t.Errorf("after the repair: %s\n%s\ninstead of\n%s", text(again), w.whole(), before)
	}
	w.sound()
}

// TestALostPaymentIsNotCountedTwice (D12): two payments are lost, one of them of more than its payer has left, and the counters hold both.
// What is done again are their rows; no balance differs from what it was at any time.
func TestALostPaymentIsNotCountedTwice(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	for kind := range databases {
		for name, lose := range map[string]string{"lost whole": "DELETE FROM ledger_transfer WHERE id = '%s'", "pending again": "UPDATE ledger_transfer SET state = 'pending', settled_us = NULL WHERE id = '%s'"} {
			t.Run(kind+"/"+name, func(t *testing.T) {
				w := newWorld(t, kind, a)
				w.transact("eve", "ann", deposit*6/10, true)
				w.record(len(w.rows) - 1)
				before, right := w.whole(), w.balances()
				for _, at := range []seed.Target{w.committed[24], w.committed[25], w.committed[3]} { // both sides of it, and one of another
					w.loseEntries(at)
					w.exec(fmt.Sprintf(lose, at.Gid+":"+at.Branch))
				}
				plan := reconcile.Plan(w.look())
				if len(plan) < 3 || plan[2].Class != reconcile.EffectMissing {
					t.Fatalf("%s", text(plan))
				}
				for i := range plan {
					if err := w.rec.Apply(t.Context(), a, &plan[i], w.now()); err != nil {
						t.Errorf("%v", err)
					}
					if now := w.balances(); now != right {
						t.Fatalf("after the repair of %s:\n%s\ninstead of\n%s", plan[i].Text, now, right)
					}
				}
				if again := w.look(); len(again) != 0 || w.whole() != before {
					t.Errorf("after the repair: %s", text(again))
				}
				w.sound()
			})
		}
	}
}

// TestASurplusThatWasSpentIsHandedToAPerson (D06): a counter is too high, and the customer has spent what it had too much. To set it
// right would overdraw the account, now and ever after.
func TestASurplusThatWasSpentIsHandedToAPerson(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	for kind := range databases {
		t.Run(kind, func(t *testing.T) { spent(t, newWorld(t, kind, a)) })
	}
}

func spent(t *testing.T, w *world) {
	a := w.arbiter
	if _, err := seed.Counter(t.Context(), w.db, w.d, "eve", 700); err != nil {
		t.Fatal(err)
	}
	var all int64
	if err := w.db.QueryRow("SELECT credits_posted - debits_posted - debits_pending FROM ledger_account WHERE id = 'eve' AND shard = 0").Scan(&all); err != nil {
		t.Fatal(err)
	}
	w.transact("eve", "ann", all, true)
	last := w.rows[len(w.rows)-1]
	if err := w.j.Append(t.Context(), w.rows[len(w.rows)-1:]); err != nil {
		t.Fatal(err)
	}
	if err := w.j.SetApplied(t.Context(), map[[2]int]uint64{{1, last.Slot}: last.Finish.Seq}); err != nil {
		t.Fatal(err)
	}
	spoiled := w.whole()
	for try := 1; try <= 2; try++ {
		plan := reconcile.Plan(w.look())
		if len(plan) != 1 || plan[0].Account != "eve" {
			t.Fatalf("%s", text(plan))
		}
		if err := w.rec.Apply(t.Context(), a, &plan[0], w.now()); !errors.Is(err, reconcile.ErrRefused) || !strings.Contains(err.Error(), "spent") || w.whole() != spoiled {
			t.Fatalf("try %d: %v", try, err)
		}
	}
	found := w.look()
	if len(found) != 1 || found[0].Status != reconcile.Quarantined || !slices.Equal(found[0].Options(), []string{reconcile.Accept, reconcile.Again}) {
		t.Fatalf("%s", text(found))
	}
	// The customer pays it back: the same repair does it.
	w.transact("ann", "eve", 700, true)
	if err := w.rec.Decide(t.Context(), a, &found[0], reconcile.Decision{What: reconcile.Again, Reason: "paid back", Who: "ann"}); err != nil {
		t.Fatal(err)
	}
	w.sound()
}
