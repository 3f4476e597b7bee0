package activity

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

type changeCounter struct {
	engine.Observer
	changes int
}

func (c *changeCounter) Changed(engine.Change) { c.changes++ }

func TestTestWritesAreNotTraffic(t *testing.T) {
	for gid, want := range map[txn.Gid]int{"{c12}canary-0b0e6a52-6f0c-4b52-9a57-3c1f6f1f2d10": 0, "{c12}canary-seed-order": 1} {
		metrics := &changeCounter{}
		r := &Recorder{Observer: metrics}
		r.Changed(engine.Change{Gid: gid, Mode: txn.ModeXA, Phase: txn.PhaseAborted})
		if metrics.changes != want || len(r.Buckets()) != want {
			t.Errorf("%s: %d in the metrics and %d in the charts, want %d", gid, metrics.changes, len(r.Buckets()), want)
		}
	}
}
