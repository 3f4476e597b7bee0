package etcdstore

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Exclude permanently closes slots that another cluster keeps, at an epoch that is never reached.
// Every release refuses to claim such a slot, including releases that do not read the store identity.
func (s *Store) Exclude(ctx context.Context, slots []int) error {
	value, err := json.Marshal(slotValue{Epoch: math.MaxInt64, Closed: true})
	if err != nil {
		return err
	}
	for chunk := range slices.Chunk(slots, claimChunk) {
		var ops []clientv3.Op
		for _, n := range chunk {
			ops = append(ops, clientv3.OpPut(s.keys[n].slot, string(value)))
		}
		if _, err := s.cli.Txn(ctx).Then(ops...).Commit(); err != nil {
			return fmt.Errorf("close the slots of other clusters: %w", err)
		}
	}
	return nil
}
