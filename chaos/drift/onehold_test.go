package drift

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/seed"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// A watch compares holds and barrier rows in separate checks, which do not see each other's findings.
func TestAWatchReportsAHoldOfAnUnknownTransactionOnce(t *testing.T) {
	t.Parallel()
	const holds = 6 // About half of them get a barrier row.
	a, _ := arbitertest.Start(t)
	w, rnd := newWorld(t, "sqlite", a), rand.New(rand.NewPCG(1, 1))
	for range holds {
		w.plant(seed.D10, w.committed[0], rnd)
	}
	w.must((&reconcile.Watch{Rec: w.rec, Arbiter: a, Share: 1, Window: 10_000 * time.Hour, From: begin}).Run(t.Context(), 1))
	found, err := reconcile.List(t.Context(), a)
	w.must(err)
	classes := map[reconcile.Class]int{}
	for _, f := range found {
		classes[f.Class]++
	}
	if len(found) != holds || classes[reconcile.TxMissing] == 0 || classes[reconcile.TxMissing]+classes[reconcile.PhantomHold] != holds {
		t.Errorf("got %v, want %d findings of D10 and D14: %s", classes, holds, text(found))
	}
}
