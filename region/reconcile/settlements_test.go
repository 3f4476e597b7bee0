package reconcile

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/arbiter/arbitertest"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/drifttest"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/repair"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/serve"
)

// West has only east's events, like a rebuilt journal.
func TestARebuiltJournalGetsItsSettlementsBack(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	p, ctx := drifttest.NewPair(t, 5, 0), t.Context()
	aborted := p.Rows[3]
	row := (&sample.Maker{Epoch: 101}).Row(sample.Payment{Gid: aborted.Gid, BegunAt: aborted.BegunAt})
	committed, err := record.FromParts(row.Closed, row.Progress, record.Head{}, record.Head{}, 0, 0)
	check(err)
	check(p.East.Journal.Overrule(ctx, committed))
	posted := false
	p.West.Mux.HandleFunc("POST "+repair.OverrulePath, func(w http.ResponseWriter, r *http.Request) {
		if !posted {
			serve.WriteAnswer(w, map[string]string{"error": "a branch is missing"}, nil)
			return
		}
		raw, err := io.ReadAll(r.Body)
		check(err)
		tx, err := record.Decode(raw)
		check(err)
		serve.WriteAnswer(w, struct{}{}, p.West.Journal.Overrule(ctx, tx))
	})

	a, _ := arbitertest.Start(t)
	found, err := Save(ctx, a, detect(p).Findings, time.Now())
	check(err)
	plan := Plan(found)
	if len(found) != 1 || len(plan) != 1 || plan[0].Class != SettlementMissing || plan[0].Region != "west" {
		t.Fatalf("got %+v", found)
	}
	if err := newReconciler(p).Apply(ctx, a, &plan[0], time.Now()); err == nil {
		t.Error("a repair that the region has refused counts as done")
	}
	posted = true
	check(newReconciler(p).Apply(ctx, a, &plan[0], time.Now()))
	tx, err := p.West.Journal.Get(ctx, aborted.Gid)
	check(err)
	if left := detect(p).Findings; tx.State.Phase != txn.PhaseCommitted || len(left) > 0 {
		t.Errorf("west reports %s, and the findings are %+v", tx.State.Phase, left)
	}
}
