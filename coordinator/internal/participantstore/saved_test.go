package participantstore

import (
	"context"
	"log/slog"
	"testing"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/witness"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// full is an etcd with a NOSPACE alarm, which serves only reads and deletes.
type full struct{ clientv3.KV }

func (full) Do(context.Context, clientv3.Op) (clientv3.OpResponse, error) {
	return clientv3.OpResponse{}, rpctypes.ErrNoSpace
}

func TestACoordinatorStartsOnAFullEtcdAndLosesNoPosition(t *testing.T) {
	member, err := etcdstore.StartEmbedded(t.Context(), t.TempDir())
	must(t, err)
	t.Cleanup(func() { must(t, member.Close()) })
	open := func(etcd clientv3.KV) *Witness {
		w := &Witness{Dependencies: Dependencies{Arbiter: arbiter.New(member.Client(), nil), Etcd: etcd, Log: slog.New(slog.DiscardHandler)}}
		must(t, w.Open(t.Context()))
		return w
	}
	first, acknowledged := open(member.Client()), storecheck.Position{ID: "id", Generation: 1, Lanes: map[string]int64{"lane": 7}}
	must(t, first.store(t.Context(), Site{"east", "payments"}, Binding{ID: "id", Generation: 1}))
	first.learn([]Knowledge{{Position: acknowledged}})
	must(t, first.Save(t.Context()))
	for _, etcd := range []clientv3.KV{full{member.Client()}, member.Client()} {
		if got := open(etcd).Position("id"); !got.Equal(acknowledged) {
			t.Errorf("on %T the position is %v, want %v", etcd, got, acknowledged)
		}
	}
}

// slowStore claims one slot before its deadline passes.
type slowStore struct{ engine.Store }

func (slowStore) Claim(ctx context.Context, _ string, slots []int, _ func(int) uint64) ([]engine.Claim, error) {
	return []engine.Claim{{Slot: slots[0]}}, ctx.Err()
}

func TestASlowClaimKeepsItsSlots(t *testing.T) {
	member, err := etcdstore.StartEmbedded(t.Context(), t.TempDir())
	must(t, err)
	t.Cleanup(func() { must(t, member.Close()) })
	store := (&witness.Guard{Etcd: member.Client()}).Watch((&Witness{Dependencies: Dependencies{Etcd: member.Client()}}).Beside(slowStore{}))
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if claims, err := store.Claim(expired, "me", []int{1, 2}, nil); len(claims) != 1 || err == nil {
		t.Errorf("got %v, %v; want one claim and the timeout", claims, err)
	}
}
