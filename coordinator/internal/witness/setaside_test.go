package witness

import (
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/region/arbiter"
)

func TestAnUnattendedResetKeepsWhatItDeletes(t *testing.T) {
	w, ctx := newWorld(t), t.Context()
	etcd := w.newEtcd()
	_, err := claim(ctx, w.serve(etcd))
	must(t, err)
	g := w.guard(w.snapshot(etcd))
	w.serve(etcd)
	w.force("west", 2)
	owners, err := w.arbiter.Owners(ctx)
	must(t, err)
	strict := owners[0]
	strict.Strict, strict.Epoch = true, strict.Epoch.Next(2)
	must(t, w.arbiter.Change(ctx, arbiter.Change{From: owners[0], To: strict}))
	must(t, OrderReset(ctx, w.arbiter, Refused{Member: "member"}))
	s, _, err := g.check(ctx)
	w.wantRefusal(err, "older than")
	must(t, g.resetOnOrder(ctx, "member", s))
	must(t, g.Admit(ctx))
	kept, err := g.Etcd.Get(ctx, asidePrefix+"slot/0000@", clientv3.WithPrefix())
	if must(t, err); len(kept.Kvs) != 1 {
		t.Errorf("the slot's key has %d copies", len(kept.Kvs))
	}
}
