package applier

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/registry"
)

func TestASeedEndsTheWaitForAnEffect(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.add("{s}1", txn.ModeTCC, true)
	a, _ := r.startWith(nil, func(c *Config) { c.Table = func() *registry.Table { return registry.NewTable(nil) } })
	r.until("the effect waits", func() bool { return a.Waiting() == 1 })
	ends := map[[2]int]uint64{}
	a.cfg.Ends(func(origin, n int, seq uint64) { ends[[2]int{origin, n}] = seq })
	if err := a.cfg.Journal.SetApplied(t.Context(), ends); err != nil {
		t.Fatal(err)
	}
	for at := range ends {
		r.until("its chain is idle", func() bool { _, isBusy := a.busy.Load(at); return !isBusy })
	}
}
