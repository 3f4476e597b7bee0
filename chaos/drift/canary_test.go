package drift

import (
	"context"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/seed"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// TestACounterThatIsAlteredWhileTheWatchRunsIsNamed (R27): it is of no window, and found within seconds where the book is small.
func TestACounterThatIsAlteredWhileTheWatchRunsIsNamed(t *testing.T) {
	t.Parallel()
	a, _ := arbitertest.Start(t)
	w := newWorld(t, "sqlite", a)
	ctx, stop := context.WithTimeout(t.Context(), 15*time.Second)
	defer stop()
	named := map[string]reconcile.Class{}
	watch := &reconcile.Watch{Rec: w.rec, Arbiter: a, Share: 0.5, Window: 10 * time.Second, Settle: time.Second, From: time.Now().Add(-5 * time.Second).UnixMilli()}
	checked := false
	watch.Looked = func(rep *reconcile.Report, _, _ int64, _ time.Duration) {
		for _, f := range rep.Findings {
			named[f.Account] = f.Class
			stop()
		}
		if rep.Whole && !checked { // the books were right
			checked = true
			w.plant(seed.D06, w.committed[0], rand.New(rand.NewPCG(1, 1)))
		}
	}
	_ = watch.Run(ctx, 0) // until it is stopped
	if !checked || len(named) != 1 || named[w.committed[0].Account] != reconcile.AmountAltered {
		t.Errorf("checked %v, named %v", checked, named)
	}
}
