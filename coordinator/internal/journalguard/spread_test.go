package journalguard

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestSpreadDatabasesLoseRowsIndependently(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	etcd, err := etcdstore.StartEmbedded(ctx, t.TempDir())
	must(err)
	defer func() { must(etcd.Close()) }()
	j, err := journal.OpenAll(ctx, []string{"sqlite:" + dir + "/0", "sqlite:" + dir + "/1"}, nil)
	must(err)
	defer func() { must(j.Close()) }()
	var maker sample.Maker
	rows := make([]engine.Row, 2)
	for i := range 20 {
		row := maker.Row(sample.Payment{Gid: txn.Gid(fmt.Sprint("g", i)), BegunAt: 1})
		rows[slot.ShardOf(row.Slot, 2)] = row
	}
	g := New(j, etcd.Client(), slog.New(slog.DiscardHandler))
	lose := func(lost int) {
		t.Helper()
		must(j.Databases()[lost].DeleteBatches(ctx, math.MaxInt64))
		if g.Check(ctx, rows[lost].Slot, 1) == nil {
			t.Errorf("the loss in database %d is not noticed", lost)
		}
		must(g.Check(ctx, rows[1-lost].Slot, 1))
		if loss, err := g.Accept(ctx); err != nil || !slices.Equal(loss.Slots, []int{rows[lost].Slot}) {
			t.Errorf("accepted %v in database %d: %v", loss, lost, err)
		}
	}
	must(g.Append(ctx, rows))
	must(g.Check(ctx, rows[1].Slot, 1))
	lose(1)
	lose(0) // The first acceptance has left this receipt.
	if err := g.Append(ctx, rows[:1]); !errors.Is(err, journal.ErrBatchLost) {
		t.Errorf("the first write after the loss: %v", err)
	}
	if err := g.Append(ctx, rows); slot.ErrorFor(err, 0) != nil || !errors.Is(slot.ErrorFor(err, 512), journal.ErrBatchLost) {
		t.Errorf("want a failure only in database 1: %v", err)
	}
	lose(0) // The partial write has a receipt, and has not revived the accepted one.
}
