package compare

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/serve"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// counted notes the most that one question costs.
type counted struct {
	*drifttest.Pair
	reads *int
	most  int
}

// Post is Asker's.
func (c *counted) Post(ctx context.Context, region, path string, body []byte) ([]byte, error) {
	*c.reads = 0
	raw, err := c.Pair.Post(ctx, region, path, body)
	c.most = max(c.most, *c.reads)
	return raw, err
}

// TestABacklogOfDecidedTransactionsIsAskedForInParts: a subscriber that is gone for days leaves as many open as the coordinators take, and
// no question may take longer for it than the asker waits. What nobody drives is found among them.
func TestABacklogOfDecidedTransactionsIsAskedForInParts(t *testing.T) {
	p := drifttest.NewPair(t, 0, 0)
	live, reads := map[string]bool{}, 0
	var rows []engine.Row
	decide := func(gid string) {
		rows = append(rows, p.Maker.Row(sample.Payment{Gid: txn.Gid(gid), BegunAt: drifttest.Base, Decided: true}))
		live[gid] = true
	}
	for i := range 2000 {
		decide(fmt.Sprintf("{slot%d}", i))
	}
	for i := range 1000 {
		decide(fmt.Sprintf("{hot}%d", i))
	}
	p.Append(rows)
	lost := map[string]bool{"{slot7}": true, "{hot}500": true}
	for gid := range lost {
		live[gid] = false
	}
	p.East.Mux = drifttest.NewMux(&serve.Served{Journal: p.East.Journal, Index: 1, Live: func(_ context.Context, gid string) (bool, error) {
		reads++
		return live[gid], nil
	}, LiveIn: func(_ context.Context, n int, each func(gid string)) error {
		reads++
		for gid, is := range live {
			if is && slot.Of(gid) == n {
				each(gid)
			}
		}
		return nil
	}})
	p.West.Mux = drifttest.NewMux(&serve.Served{Journal: p.West.Journal, Index: 2, Live: func(context.Context, string) (bool, error) { return false, nil }})
	r, ask := newScanner(p), &counted{Pair: p, reads: &reads}
	r.Ask, r.Moving = ask, time.Millisecond
	for n := range r.Owners {
		r.Owners[n].Region = "east"
	}
	rep := &Report{horizon: time.Now().UnixMilli()}
	r.FindUndriven(t.Context(), rep)
	for _, f := range rep.Findings {
		if !lost[f.Gid] {
			t.Errorf("%+v", f)
		}
	}
	if len(rep.Findings) != len(lost) || len(rep.Skipped) > 0 || ask.most > 400 {
		t.Errorf("%d findings, skipped %q; one question read the store %d times for %d transactions", len(rep.Findings), rep.Skipped, ask.most, len(rows))
	}
}
