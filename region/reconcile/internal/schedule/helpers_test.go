package schedule

import (
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/compare"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/remote"
	"github.com/lockstep-tx/lockstep/region/registry"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func newScanner(p *drifttest.Pair) *compare.Scanner {
	return &compare.Scanner{Client: remote.Client{Ask: p, Regions: []string{"east", "west"}, Table: registry.NewTable(nil)}, Owners: &slot.Map{}, Moving: time.Millisecond}
}
