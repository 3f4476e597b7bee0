package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/coordinator/record/recordpb"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/reconcile"
)

// TestADecisionThatTheStoreHasLostOrFlippedIsFoundAndEndedAsDecided (D14, D15): a transaction is decided while its participant is
// down. Its record is deleted from the region's store, or says the opposite, and the coordinator starts anew. Nobody drives it and
// nothing of it is cancelled; drift finds its holds, and apply ends it as its client was told. So it is where the opposite stands in both parts of
// the record, which can be read then. Another one has all its money moved and owes a message: no hold tells of it.
func TestADecisionThatTheStoreHasLostOrFlippedIsFoundAndEndedAsDecided(t *testing.T) {
	t.Parallel()
	const amount = 700
	// A commit check could not ask the stopped wallet for its holds.
	flags := map[string][]string{"east": {"--embedded", "--data-dir", t.TempDir(), "--skip-commit-checks"}}
	d := deployOn(t, regionNames, nil, flags, nil, func(*deployment) {})
	d.level(20 * time.Second)
	from, to := d.accounts.staying[1], d.accounts.staying[2]
	var up atomic.Bool
	told := make(chan string, 10)
	shop := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !up.Load() {
			http.Error(w, "closed", http.StatusServiceUnavailable)
			return
		}
		told <- r.URL.Query().Get("gid")
	}))
	t.Cleanup(shop.Close)
	owed := d.payment("owed", from, from, to, amount)
	owed.Messages = []client.Message{{ID: "note", URL: shop.URL + "/note", Payload: []byte("{}")}}
	if s, err := stubborn(func(ctx context.Context) (client.State, error) {
		return d.coord["east"].client().Execute(ctx, owed, client.Settled)
	}); err != nil || !s.Committed() {
		t.Fatalf("%v, %v", s.GetPhase(), err)
	}
	was := [2]int64{d.money("east", from), d.money("east", to)}
	owners, err := d.arbiter().Owners(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	east := d.coord["east"]
	hold := func(name string) held { return d.hold(east.client(), name, from, from, to, amount, "regional", owners) }
	lost, flipped, turned := hold("lost"), hold("flipped"), hold("turned")
	d.purse["east"].kill()
	for _, h := range []held{lost, flipped, turned} {
		if s, err := stubborn(func(ctx context.Context) (client.State, error) {
			return east.client().Commit(ctx, h.tx.Gid, client.Decided)
		}); err != nil || !s.Committed() {
			t.Fatalf("%s: %v, %v", h.tx.Gid, s.GetPhase(), err)
		}
		eventually(t, 10*time.Second, "the journal has the decision", func() bool { return d.decided("east", h.tx.Gid) })
	}
	east.kill()
	spoil(t, dataDir(east), lost.tx.Gid, nil)
	spoil(t, dataDir(east), owed.Gid, nil)
	spoil(t, dataDir(east), flipped.tx.Gid, func(_ *recordpb.Closed, p *recordpb.Progress) { p.Phase = uint32(txn.PhaseAborting) })
	spoil(t, dataDir(east), turned.tx.Gid, func(c *recordpb.Closed, p *recordpb.Progress) {
		c.Phase, p.Phase = uint32(txn.PhaseAborting), uint32(txn.PhaseAborting)
	})
	d.purse["east"] = startChild(t, d.purse["east"].log, d.purse["east"].cmd.Path, d.purse["east"].cmd.Args[1:]...)
	east.restart()
	up.Store(true)

	found := map[string]reconcile.Class{}
	eventually(t, 30*time.Second, "drift finds all", func() bool {
		out, _ := d.lockstep("drift", "run", "--context", d.file, "--settle", "0s", "-o", "json")
		for _, line := range strings.Split(out, "\n") {
			var f reconcile.Finding
			if json.Unmarshal([]byte(line), &f) == nil && f.Gid != "" {
				found[f.Gid] = f.Class
			}
		}
		return len(found) == 4
	})
	if found[lost.tx.Gid] != reconcile.TxMissing || found[owed.Gid] != reconcile.TxMissing || found[flipped.tx.Gid] != reconcile.StatusFlipped || found[turned.tx.Gid] != reconcile.StatusFlipped {
		t.Errorf("found as %v", found)
	}
	if len(told) > 0 {
		t.Error("the message came before the repair: this tests nothing")
	}
	if now := d.money("east", to); now != was[1] {
		t.Errorf("%s had %d and has %d before the repair", to, was[1], now)
	}
	if out, err := d.lockstep("drift", "apply", "--context", d.file); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, gid := range []string{lost.tx.Gid, flipped.tx.Gid, turned.tx.Gid, owed.Gid} {
		eventually(t, 20*time.Second, "it has ended", func() bool {
			s, err := east.client().Get(t.Context(), gid)
			return err == nil && s.Committed() && s.Ended()
		})
	}
	if gid := <-told; gid != owed.Gid {
		t.Errorf("the message is of %q", gid)
	}
	d.level(30 * time.Second)
	if a, b := d.money("east", from), d.money("east", to); a != was[0]-3*amount || b != was[1]+3*amount {
		t.Errorf("%s has %d after %d, %s has %d after %d: each of three payments is %d", from, a, was[0], to, b, was[1], amount)
	}
	eventually(t, 20*time.Second, "nothing is left", func() bool {
		_, err := d.lockstep("drift", "verify", "--context", d.file, "--settle", "0s")
		return err == nil
	})
}

// decided says whether a region's journal has a transaction's decision.
func (d *deployment) decided(region, gid string) bool {
	resp, err := http.Get("http://" + d.coord[region].addr.Admin + "/v1/drift/row?gid=" + gid)
	if err != nil {
		return false
	}
	var row reconcile.RowAnswer
	return json.Unmarshal([]byte(readAll(d.t, resp)), &row) == nil && row.Row != nil
}

func dataDir(c *coordinator) string {
	for i, a := range c.args {
		if a == "--data-dir" {
			return c.args[i+1]
		}
	}
	return ""
}

// spoil changes a record in the store that a dead coordinator has left, or deletes the record where change is nil.
func spoil(t *testing.T, dir, gid string, change func(*recordpb.Closed, *recordpb.Progress)) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	e, err := etcdstore.StartEmbedded(ctx, dir)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	got, err := e.Client().Get(ctx, etcdstore.Prefix+"tx/", clientv3.WithPrefix())
	if err != nil {
		t.Fatal(err)
	}
	for _, kv := range got.Kvs {
		if !strings.HasSuffix(string(kv.Key), "/"+gid) {
			continue
		}
		if change == nil {
			_, err = e.Client().Delete(ctx, string(kv.Key))
		} else {
			var rec recordpb.Record
			var c recordpb.Closed
			var p recordpb.Progress
			if err := errors.Join(proto.Unmarshal(kv.Value, &rec), proto.Unmarshal(rec.Closed, &c), proto.Unmarshal(rec.Progress, &p)); err != nil {
				t.Fatal(err)
			}
			change(&c, &p)
			rec.Closed, _ = proto.Marshal(&c)
			rec.Progress, _ = proto.Marshal(&p)
			raw, _ := proto.Marshal(&rec)
			_, err = e.Client().Put(ctx, string(kv.Key), string(raw))
		}
		if err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Fatalf("the store has no record of %s", gid)
}
