package compare

import (
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func scanAll(p *drifttest.Pair) *Report {
	p.T.Helper()
	r := newScanner(p)
	rep, err := r.Detect(p.T.Context(), drifttest.Base, drifttest.Base+1_000_000)
	if err != nil {
		p.T.Fatal(err)
	}
	if rep.Slots != slot.Count || len(rep.Skipped) > 0 {
		p.T.Fatalf("it has not looked: %+v", rep)
	}
	return rep
}

func newScanner(p *drifttest.Pair) *Scanner {
	return &Scanner{Client: remote.Client{Ask: p, Regions: []string{"east", "west"}, Table: registry.NewTable(nil)}, Owners: &slot.Map{}, Moving: time.Millisecond}
}
