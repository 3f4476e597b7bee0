//go:build servers

package dbtest

import (
	"context"
	"database/sql"
	"fmt"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/journal/sample"
)

// repeatable returns writes of the SDK and the journal whose repeats find their rows.
func repeatable(t *testing.T, database string) map[string]func(context.Context) error {
	db, dialect, err := sqldb.Open(t.Context(), database)
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	must(t, barrier.MigrateSchema(t.Context(), db, dialect.Dialect, "own"))
	b, err := barrier.New(db, dialect.Dialect, barrier.Options{Schema: "own"})
	must(t, err)
	j, err := journal.Open(t.Context(), database)
	must(t, err)
	t.Cleanup(func() { must(t, j.Close()) })
	try := func(gid string) *barrier.Call {
		return &barrier.Call{TransType: "tcc", Gid: gid, BranchID: "1", Op: barrier.OpTry}
	}
	var maker sample.Maker
	rows := []engine.Row{maker.Row(sample.Payment{Gid: "row", BegunAt: 1})}
	return map[string]func(context.Context) error{
		"a call": func(ctx context.Context) error {
			_, err := b.Do(ctx, try("call"), func(*sql.Tx) error { return nil })
			return err
		},
		"a batch": func(ctx context.Context) error {
			return b.DoAll(ctx, 0, []*barrier.Call{try("one"), try("two")}, func(int, *sql.Tx) error { return nil })[0].Err
		},
		"a journal row": func(ctx context.Context) error { return j.Append(ctx, rows) },
		"a journal event": func(ctx context.Context) error {
			return j.AppendEvents(ctx, []record.Event{{Kind: record.KindSeal, Epoch: 101, Head: record.Head{Seq: 1}}})
		},
	}
}

// The standby is missing. Cancelling the waits does at once what a client's timeout does after 10 s: the commits become visible.
// It is not parallel, because a cancelled wait also fails the commits that other tests have in flight; see sqlconn.Replicated.
func TestNothingIsAcknowledgedWithoutTheSynchronousStandby(t *testing.T) {
	d := startPostgresFrom(t, installedPostgres(t))
	p, writes := startPayments(t, d.url("owner"), "ann"), repeatable(t, d.url("owner"))
	requireStandby := func(name string) {
		d.sql("ALTER SYSTEM SET synchronous_standby_names = '"+name+"'", "SELECT pg_reload_conf()")
	}
	requireStandby("missing")
	admin, _, err := sqldb.Open(t.Context(), d.url(d.superuser))
	must(t, err)
	defer func() { must(t, admin.Close()) }()
	eventually(t, "commits wait for the standby", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := admin.ExecContext(ctx, "SELECT pg_logical_emit_message(true, '', '')")
		return err != nil && ctx.Err() != nil
	})
	ctx, stop := context.WithCancel(t.Context())
	stopped := make(chan error)
	go func() {
		var err error
		for ; err == nil && ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			_, err = admin.ExecContext(t.Context(), "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
		}
		stopped <- err
	}()
	for round := range 4 {
		if p.pay("ann", "unreplicated") {
			t.Errorf("round %d: the payment was acknowledged", round)
		}
		for name, write := range writes {
			if write(t.Context()) == nil {
				t.Errorf("round %d: %s was acknowledged", round, name)
			}
		}
	}
	stop()
	must(t, <-stopped)

	requireStandby("")
	p.awaitPaid("ann", "unreplicated")
	p.awaitBalance("ann", 980)
	for name, write := range writes {
		if err := write(t.Context()); err != nil {
			t.Error(fmt.Errorf("%s: %w", name, err))
		}
	}
}
