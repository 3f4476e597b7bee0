package arbiter

import (
	"context"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/region/etcdread"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// readAll reads the keys with a prefix in pages.
func (a *Arbiter) readAll(ctx context.Context, prefix string, options ...clientv3.OpOption) ([]*mvccpb.KeyValue, error) {
	var all []*mvccpb.KeyValue
	err := etcdread.Each(ctx, a.cli, prefix, func(kv *mvccpb.KeyValue) error {
		all = append(all, kv)
		return nil
	}, options...)
	return all, err
}

// readsPerTxn stays below etcd's limit of 128 operations.
const readsPerTxn = 100

// CountDecisions returns the number of decisions in each of the given slots, without reading them.
func (a *Arbiter) CountDecisions(ctx context.Context, slots []int) (*[slot.Count]int, error) {
	counts, err := a.countBySlot(ctx, decPrefix, slots)
	if err != nil {
		return nil, fmt.Errorf("count the decisions: %w", err)
	}
	return counts, nil
}

func (a *Arbiter) countBySlot(ctx context.Context, prefix string, slots []int) (*[slot.Count]int, error) {
	var counts [slot.Count]int
	all, err := a.cli.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
	if err != nil {
		return nil, err
	}
	if all.Count == 0 { // Most deployments have no global transactions.
		return &counts, nil
	}
	group, ctx := errgroup.WithContext(ctx)
	for chunk := range slices.Chunk(slots, readsPerTxn) {
		group.Go(func() error {
			var reads []clientv3.Op
			for _, n := range chunk {
				reads = append(reads, clientv3.OpGet(fmt.Sprintf("%s%04d/", prefix, n), clientv3.WithPrefix(), clientv3.WithCountOnly()))
			}
			got, err := a.cli.Txn(ctx).Then(reads...).Commit()
			if err != nil {
				return err
			}
			for i, n := range chunk {
				counts[n] = int(got.Responses[i].GetResponseRange().GetCount())
			}
			return nil
		})
	}
	return &counts, group.Wait()
}

// DecisionsAfter returns up to limit gids that have a decision in slot n and sort after the given gid.
func (a *Arbiter) DecisionsAfter(ctx context.Context, n int, after string, limit int) ([]string, error) {
	prefix := decKey(n, "")
	result, err := a.listings.do(ctx, clientv3.OpGet(prefix+after+"\x00", clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)), clientv3.WithKeysOnly(), clientv3.WithLimit(int64(limit))))
	if err != nil {
		return nil, fmt.Errorf("read the decisions of slot %d: %w", n, err)
	}
	got := result.GetResponseRange()
	gids := make([]string, len(got.Kvs))
	for i, kv := range got.Kvs {
		gids[i] = string(kv.Key[len(prefix):])
	}
	return gids, nil
}

// DecisionsFor returns the decisions of the given gids in slot n. Gids without a decision are left out.
func (a *Arbiter) DecisionsFor(ctx context.Context, n int, gids []string) (map[string][]byte, error) {
	bodies := map[string][]byte{}
	for chunk := range slices.Chunk(gids, readsPerTxn) {
		var reads []clientv3.Op
		for _, gid := range chunk {
			reads = append(reads, clientv3.OpGet(decKey(n, gid)))
		}
		got, err := a.cli.Txn(ctx).Then(reads...).Commit()
		if err != nil {
			return nil, fmt.Errorf("read the decisions of slot %d: %w", n, err)
		}
		for i, gid := range chunk {
			if kvs := got.Responses[i].GetResponseRange().GetKvs(); len(kvs) > 0 {
				bodies[gid] = kvs[0].Value
			}
		}
	}
	return bodies, nil
}
