package journalguard

import (
	"database/sql"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestALossIsReportedUntilItIsAccepted(t *testing.T) {
	ctx, dir, log := t.Context(), t.TempDir(), slog.New(slog.DiscardHandler)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	open := func(name string) *journal.Journal {
		j, err := journal.Open(ctx, "sqlite:"+filepath.Join(dir, name))
		must(err)
		t.Cleanup(func() { must(j.Close()) })
		return j
	}
	var maker sample.Maker
	write := func(g *Guard, gid txn.Gid) error {
		return g.Append(ctx, []engine.Row{maker.Row(sample.Payment{Gid: gid, BegunAt: 1, Decided: gid == "unfinished"})})
	}
	etcd, err := etcdstore.StartEmbedded(ctx, t.TempDir())
	must(err)
	defer func() { must(etcd.Close()) }()
	primary := open("primary")
	for range receiptsPerPage + 1 {
		must(write(New(primary, etcd.Client(), log), "kept"))
	}
	writer, successor := New(primary, etcd.Client(), log), New(primary, etcd.Client(), log)
	must(write(writer, "kept"))
	must(successor.Check(ctx, slot.Of("lost"), 1))

	db, err := sql.Open("sqlite", filepath.Join(dir, "primary"))
	must(err)
	_, err = db.Exec("VACUUM INTO ?", filepath.Join(dir, "standby"))
	must(errors.Join(err, db.Close()))
	delayed := writer.writers[0].own
	must(write(writer, "unfinished"))
	must(write(writer, "lost"))
	must(putReceipts(ctx, etcd.Client(), &delayed))

	writer.journal, successor.journal = open("standby"), open("standby")
	if err := write(writer, "after"); !errors.Is(err, journal.ErrBatchLost) {
		t.Fatalf("the first write after the failover: %v", err)
	}
	for range 5 { // more batches than were lost
		must(write(writer, "after"))
	}
	must(writer.Trim(ctx, time.Second))
	for _, g := range []*Guard{writer, successor} {
		for _, gid := range []string{"lost", "kept", "unfinished", "after"} {
			if err := g.Check(ctx, slot.Of(gid), 2); errors.Is(err, engine.ErrUnavailable) != (gid == "lost") {
				t.Errorf("the slot of %q: %v", gid, err)
			}
		}
	}
	if loss, err := FindAt(ctx, []string{"sqlite:" + filepath.Join(dir, "standby")}, etcd.Client()); err != nil || len(loss.Slots) != 1 {
		t.Errorf("found %v: %v", loss, err)
	}
	if loss, err := successor.Accept(ctx); err != nil || !slices.Equal(loss.Slots, []int{slot.Of("lost")}) {
		t.Errorf("accepted %v: %v", loss, err)
	}
	must(writer.Check(ctx, slot.Of("lost"), 2))

	must(writer.Trim(ctx, -3*writerLifetime))
	receipts, _, err := readReceipts(ctx, etcd.Client(), 0)
	must(err)
	if counters, err := writer.journal.Batches(ctx); err != nil || len(receipts)+len(counters) > 0 {
		t.Errorf("%d receipts and %d counters are left: %v", len(receipts), len(counters), err)
	}
}
