package arbiter

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/region/batching"
)

const (
	// mergedOpsMax leaves room for the 101 operations of a removal, because etcd counts both levels against its limit of 128.
	mergedOpsMax  = 24
	mergedTimeout = 10 * time.Second
)

// mergedOps sends concurrent, independent operations in shared transactions. Each is sent once.
type mergedOps struct {
	cli     *clientv3.Client
	merger  batching.Merger[mergedResult]
	lastID  atomic.Uint64
	waiting sync.Map // id -> clientv3.Op
}

type mergedResult struct {
	*pb.ResponseOp
	revision int64
	err      error
}

func newMergedOps(cli *clientv3.Client) *mergedOps {
	m := &mergedOps{cli: cli}
	m.merger.Fetch = m.send
	m.merger.Timeout = mergedTimeout
	return m
}

// do leaves the outcome unknown if it fails.
func (m *mergedOps) do(ctx context.Context, op clientv3.Op) (mergedResult, error) {
	id := strconv.FormatUint(m.lastID.Add(1), 10)
	m.waiting.Store(id, op)
	results, _, err := m.merger.Read(ctx, []string{id})
	if err != nil {
		return mergedResult{}, err
	}
	return results[id], results[id].err
}

func (m *mergedOps) send(ctx context.Context, ids []string) (map[string]mergedResult, error) {
	var mu sync.Mutex
	var all sync.WaitGroup
	results := map[string]mergedResult{}
	for part := range slices.Chunk(ids, mergedOpsMax) {
		ops := make([]clientv3.Op, len(part))
		for i, id := range part {
			op, _ := m.waiting.LoadAndDelete(id)
			ops[i] = op.(clientv3.Op)
		}
		all.Go(func() {
			response, err := m.cli.Txn(ctx).Then(ops...).Commit()
			mu.Lock()
			defer mu.Unlock()
			for i, id := range part {
				if results[id] = (mergedResult{err: err}); err == nil {
					results[id] = mergedResult{ResponseOp: response.Responses[i], revision: response.Header.Revision}
				}
			}
		})
	}
	all.Wait()
	return results, nil
}
