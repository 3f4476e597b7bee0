package journal

import (
	"math"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
)

func TestAnOverruledAbortReadsAsCommitted(t *testing.T) {
	onEach(t, func(t *testing.T, url string) {
		j, maker, ctx := open(t, url), &sample.Maker{Epoch: 101}, t.Context()
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		want := map[txn.Gid]txn.Phase{"{a}settled": txn.PhaseCommitted, "{a}other": txn.PhaseAborted}
		for gid := range want {
			mustAppend(t, j, maker.Row(sample.Payment{Gid: gid, Abort: true, BegunAt: 1}))
		}
		row := maker.Row(sample.Payment{Gid: "{a}settled", BegunAt: 1})
		committed, err := record.FromParts(row.Closed, row.Progress, record.Head{}, record.Head{}, 0, 0)
		check(err)
		check(j.Overrule(ctx, committed))
		check(j.Overrule(ctx, committed))

		read, _, err := j.List(ctx, engine.Filter{Slot: -1}, "", 10, 0)
		check(err)
		_, _, err = j.FinishedBetween(ctx, 0, math.MaxInt64, 10, func(tx *record.Tx, _ int) { read = append(read, tx) })
		check(err)
		for gid := range want {
			tx, err := j.Get(ctx, gid)
			check(err)
			read = append(read, tx)
		}
		for i, tx := range read {
			if tx.State.Phase != want[tx.State.Gid] {
				t.Errorf("read %d: %s is %s", i, tx.State.Gid, tx.State.Phase)
			}
		}
		for phase, gid := range map[txn.Phase]txn.Gid{txn.PhaseCommitted: "{a}settled", txn.PhaseAborted: "{a}other"} {
			page, _, err := j.List(ctx, engine.Filter{Slot: -1, Phases: []txn.Phase{phase}}, "", 10, 0)
			if check(err); len(page) != 1 || page[0].State.Gid != gid {
				t.Errorf("%d transactions are listed as %s, want only %s", len(page), phase, gid)
			}
		}
		stored, err := j.Overruling(ctx, "{a}settled")
		if check(err); len(stored) == 0 {
			t.Error("the settlement's record is missing")
		}
		listed, err := j.DivergencesBefore(ctx, 0, true, 10)
		if check(err); len(read) != 6 || len(listed) != 0 {
			t.Errorf("%d reads and %d divergences, want 6 and 0", len(read), len(listed))
		}
	})
}
