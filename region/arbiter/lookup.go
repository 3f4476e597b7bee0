package arbiter

import (
	"context"
	"fmt"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// lookedUp is what one revision of the arbiter has of a gid.
type lookedUp struct {
	epoch    string
	decision []byte
	isOpen   bool
}

// Lookup returns a gid's decision, or nil, and whether it has an open record. It gives ErrEpoch unless its slot is at an epoch.
// Concurrent calls share a request.
func (a *Arbiter) Lookup(ctx context.Context, gid string, epoch slot.Epoch) (decision []byte, isOpen bool, _ error) {
	all, _, err := a.lookups.Read(ctx, []string{gid})
	if err != nil {
		return nil, false, fmt.Errorf("look up %q: %w", gid, err)
	}
	found := all[gid]
	if found.epoch != epochValue(epoch) {
		return nil, false, fmt.Errorf("slot %d: %w (asked in epoch %d)", slot.Of(gid), ErrEpoch, epoch)
	}
	return found.decision, found.isOpen, nil
}

// lookUpAll nests no transaction, because etcd would then pass the reads through its log like a write.
func (a *Arbiter) lookUpAll(ctx context.Context, gids []string) (map[string]*lookedUp, error) {
	const readsPerGid = 3
	all := make(map[string]*lookedUp, len(gids))
	for _, gid := range gids {
		all[gid] = &lookedUp{}
	}
	var requests errgroup.Group
	for part := range slices.Chunk(gids, readsPerTxn/readsPerGid) {
		var reads []clientv3.Op
		for _, gid := range part {
			n := slot.Of(gid)
			reads = append(reads, clientv3.OpGet(epochKey(n)), clientv3.OpGet(decKey(n, gid)), clientv3.OpGet(openKey(n, gid), clientv3.WithCountOnly()))
		}
		requests.Go(func() error {
			response, err := a.settle(ctx, func(t clientv3.Txn) clientv3.Txn { return t.Then(reads...) })
			if err != nil {
				return err
			}
			for i, gid := range part {
				results, found := response.Responses[i*readsPerGid:], all[gid]
				for _, kv := range results[0].GetResponseRange().GetKvs() {
					found.epoch = string(kv.Value)
				}
				for _, kv := range results[1].GetResponseRange().GetKvs() {
					found.decision = kv.Value
				}
				found.isOpen = results[2].GetResponseRange().GetCount() > 0
			}
			return nil
		})
	}
	return all, requests.Wait()
}
