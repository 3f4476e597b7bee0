package shards

import (
	"context"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
)

// KV implements engine.Store. The table of DTM topics is in cluster 0.
func (s *Store) KV() engine.KV { return topics{s} }

type topics struct{ s *Store }

func (t topics) Find(ctx context.Context, cat, key string) (row engine.KVPair, found bool, err error) {
	err = t.s.use(ctx, 0, func(ctx context.Context, store *etcdstore.Store) (err error) {
		row, found, err = store.KV().Find(ctx, cat, key)
		return err
	})
	return row, found, err
}

func (t topics) Scan(ctx context.Context, cat, after string, limit int) (rows []engine.KVPair, err error) {
	err = t.s.use(ctx, 0, func(ctx context.Context, store *etcdstore.Store) (err error) {
		rows, err = store.KV().Scan(ctx, cat, after, limit)
		return err
	})
	return rows, err
}

func (t topics) Set(ctx context.Context, row engine.KVPair) error {
	return t.s.use(ctx, 0, func(ctx context.Context, store *etcdstore.Store) error { return store.KV().Set(ctx, row) })
}

func (t topics) Delete(ctx context.Context, cat, key string, rev int64) error {
	return t.s.use(ctx, 0, func(ctx context.Context, store *etcdstore.Store) error { return store.KV().Delete(ctx, cat, key, rev) })
}
