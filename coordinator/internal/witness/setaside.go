package witness

import (
	"context"
	"fmt"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/etcdread"
)

const (
	// asidePrefix has a copy of each key that a reset has found, as KEY@REVISION. Lockstep never reads or deletes them.
	asidePrefix = etcdstore.Prefix + "set-aside/"
	// asideBytes stays below etcd's limit for a request.
	asideBytes = 512 << 10
)

// setAside copies the keys that a reset or the following hand-back deletes. rev is that of the reset's mark. It is safe to repeat.
func (g *Guard) setAside(ctx context.Context, rev int64) error {
	var puts []clientv3.Op
	size := 0
	flush := func() error {
		_, err := commitAt(ctx, g.Etcd, rev, puts...)
		puts, size = nil, 0
		return err
	}
	for _, kind := range []string{"tx/", "ev/", "imported/", "outhead/", "slot/", "receipt/"} {
		err := etcdread.Each(ctx, g.Etcd, etcdstore.Prefix+kind, func(pair *mvccpb.KeyValue) error {
			if len(puts) == resetOps || size+len(pair.Value) > asideBytes {
				if err := flush(); err != nil {
					return err
				}
			}
			puts = append(puts, clientv3.OpPut(fmt.Sprintf("%s%s@%d", asidePrefix, pair.Key[len(etcdstore.Prefix):], pair.ModRevision), string(pair.Value)))
			size += len(pair.Value)
			return nil
		})
		if err != nil {
			return fmt.Errorf("set the keys under %s aside: %w", kind, err)
		}
	}
	return flush()
}
