package backup

import (
	"errors"
	"os"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/metadata"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestSnapshotOfASharedClusterWithPasswords(t *testing.T) {
	ctx := t.Context()
	member, err := etcdstore.StartEmbedded(ctx, t.TempDir())
	must(t, err)
	defer func() { must(t, member.Close()) }()
	etcd := member.Client()
	failure := func(_ any, err error) error { return err }
	must(t, errors.Join(failure(etcd.Put(ctx, "/ours/key", "value")), failure(etcd.Put(ctx, "/theirs/key", "other")),
		failure(etcd.UserAdd(ctx, "root", "password")), failure(etcd.UserGrantRole(ctx, "root", "root")), failure(etcd.AuthEnable(ctx))))

	l := &Local{dir: t.TempDir(), Manifest: Manifest{EtcdPrefix: "/ours/"}}
	login, err := etcd.Authenticate(ctx, "root", "password")
	must(t, err)
	must(t, l.addSnapshot(metadata.NewIncomingContext(ctx, metadata.Pairs("token", login.Token)), snapshotName, etcd.Snapshot))
	must(t, l.withSnapshot(ctx, snapshotName, func(kv clientv3.KV) error {
		got, err := kv.Get(ctx, "/", clientv3.WithPrefix())
		if err == nil && (len(got.Kvs) != 1 || string(got.Kvs[0].Value) != "value") {
			t.Errorf("the snapshot has %v under the prefix", got.Kvs)
		}
		return err
	}))

	must(t, os.Truncate(l.path(snapshotName), 4096))
	if err := checkSnapshot(l.path(snapshotName)); !errors.Is(err, ErrDamaged) {
		t.Errorf("a truncated snapshot: %v", err)
	}
}

func TestARestoredSagaDoesNotCountAsCurrent(t *testing.T) {
	ctx, key := t.Context(), etcdstore.Prefix+"tx/0000/g"
	member, err := etcdstore.StartEmbedded(ctx, t.TempDir())
	must(t, err)
	defer func() { must(t, member.Close()) }()
	spec := txn.Spec{Mode: txn.ModeSaga, Opt: txn.Options{Durability: txn.Global}, Branches: []txn.Branch{{ID: "01", Try: "http://ship"}}}
	saga, _, err := txn.Step(txn.State{Gid: "g"}, txn.Submit{At: 1, Epoch: 101, Spec: spec})
	must(t, err)
	current, err := (&record.Tx{State: saga}).EncodeOpen(101)
	must(t, err)
	_, err = member.Client().Put(ctx, key, string(current))
	must(t, err)

	_, err = markInDoubt(ctx, member.Client())
	must(t, err)
	stored, err := member.Client().Get(ctx, key)
	must(t, err)
	restored, err := record.Decode(stored.Kvs[0].Value)
	must(t, err)
	if !restored.State.InDoubt || restored.KeptEpoch != 0 {
		t.Errorf("in doubt: %v; kept in epoch %d", restored.State.InDoubt, restored.KeptEpoch)
	}
}
