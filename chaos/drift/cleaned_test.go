package drift

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/chaos/seed"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// clean leaves the barrier as a cleaning of one transaction does.
func (w *world) clean(gid string) {
	w.t.Helper()
	b, err := barrier.New(w.db, w.d.Dialect, barrier.Options{Schema: w.schema})
	if err != nil {
		w.t.Fatal(err)
	}
	fence := "lockstep_fence"
	if schema, _, ok := strings.Cut(b.Table(), "."); ok {
		fence = schema + "." + fence
	}
	w.exec(fmt.Sprintf("UPDATE %s SET floor_ms = 1 WHERE slot = %d", fence, slot.Of(gid)), "DELETE FROM "+b.Table()+" WHERE gid = '"+gid+"'")
}

// lose takes a branch's transfer and entries out of the books; the counters stay as they are.
func (w *world) lose(at seed.Target) {
	w.t.Helper()
	w.loseEntries(at)
	w.exec("DELETE FROM ledger_transfer WHERE id = '" + at.Gid + ":" + at.Branch + "'")
}

// TestACounterIsNotSetOnceALostPaymentsRowsAreCleaned: the books have lost a payment, the counters are right, and the barrier has forgotten
// it. Nothing tells it from counters that are wrong, and to set them would pay the payer back.
func TestACounterIsNotSetOnceALostPaymentsRowsAreCleaned(t *testing.T) {
	t.Parallel()
	for kind := range databases {
		t.Run(kind+"/cleaned first", func(t *testing.T) {
			a, _ := arbitertest.Start(t)
			w := newWorld(t, kind, a)
			w.lose(w.committed[3])
			w.clean(w.committed[3].Gid)
			if found := w.later(); len(found) != 2 || len(reconcile.Plan(found)) != 0 {
				t.Errorf("%s", text(found))
			}
		})
		t.Run(kind+"/one counter alone", func(t *testing.T) { // no lost payment leaves that
			a, _ := arbitertest.Start(t)
			w := newWorld(t, kind, a)
			right := w.balances()
			w.clean(w.committed[3].Gid)
			w.counter("eve", 700)
			if w.apply(w.later()); w.balances() != right {
				t.Errorf("%s\ninstead of\n%s", w.balances(), right)
			}
		})
		for _, was := range []reconcile.Status{reconcile.Quarantined, reconcile.Accepted} {
			t.Run(kind+"/"+string(was)+" first", func(t *testing.T) {
				a, _ := arbitertest.Start(t)
				w := newWorld(t, kind, a)
				w.transact("eve", "ann", 700, true) // no journal has it
				w.lose(w.committed[24])
				found := w.later()
				for i := range found {
					if was == reconcile.Accepted {
						if err := w.rec.Decide(t.Context(), a, &found[i], reconcile.Decision{What: reconcile.Accept, Reason: "a test", Who: "ann"}); err != nil {
							t.Fatal(err)
						}
					}
				}
				for _, when := range []string{"before", "after"} {
					found := w.later()
					if len(found) != 2 || found[0].Status != was || found[1].Status != was || len(reconcile.Plan(found)) != 0 {
						t.Errorf("%s the cleaning: %s", when, text(found))
					}
					if when == "before" {
						w.clean(w.committed[24].Gid)
					}
				}
			})
		}
	}
}
