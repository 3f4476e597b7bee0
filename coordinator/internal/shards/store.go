// Package shards is the store of a region that spreads its slots over several etcd clusters.
//
// A coordinator joins one cluster and writes only that cluster's slots. It watches the other clusters to find the holders
// of their slots, and reads their records for inspection. See docs/scaling.md.
package shards

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/identity"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/coordinator/txn"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// Store implements engine.Store and engine.Shards. Methods that it does not override use the coordinator's own cluster,
// in which the other clusters' slots are permanently closed.
type Store struct {
	engine.Store
	cfg      *config.Config
	log      *slog.Logger
	own      int
	clusters []*cluster
	verify   func(ctx context.Context, kv clientv3.KV, i int) error
	changed  chan struct{}
}

// Open connects to the other clusters and checks the assignment of slots. It sets stores.Clusters itself.
// The caller keeps the client of its own cluster. Call Run, and then Close.
func Open(ctx context.Context, stores identity.Shards, client *clientv3.Client, j *journal.Journal, log *slog.Logger) (*Store, error) {
	endpoints, own, err := stores.Config.Shards()
	if err != nil {
		return nil, err
	}
	s := &Store{Store: etcdstore.New(client, log), cfg: stores.Config, log: log, own: own, changed: make(chan struct{}, 1)}
	stores.Clusters = make([]*clientv3.Client, len(endpoints))
	stores.Clusters[own] = client
	err = dialOthers(ctx, s.cfg, stores.Clusters, log)
	for i, client := range stores.Clusters {
		c := &cluster{index: i, client: client}
		if client != nil {
			c.store = etcdstore.New(client, log)
		}
		s.clusters = append(s.clusters, c)
	}
	for _, c := range s.clusters {
		if c.available, c.fail = context.WithCancelCause(context.Background()); c.index != own {
			c.fail(s.unavailable(c.index))
		}
	}
	var journalID int64
	if err == nil {
		journalID, err = stores.Bind(ctx, j, log)
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	s.verify = func(ctx context.Context, kv clientv3.KV, i int) error { return stores.Verify(ctx, kv, i, journalID) }
	for _, c := range s.clusters {
		if c.client == nil {
			continue
		}
		if err := s.probe(ctx, c); err != nil {
			log.Warn("an etcd cluster is unavailable; starting without it", "cluster", c.index, "err", err)
		}
	}
	return s, nil
}

// Run probes every cluster until ctx ends.
func (s *Store) Run(ctx context.Context) {
	var all sync.WaitGroup
	for _, c := range s.clusters {
		all.Go(func() { s.monitor(ctx, c) })
	}
	all.Wait()
}

// Close closes the connections to the other clusters. Run must have returned.
func (s *Store) Close() error {
	var errs []error
	for _, c := range s.clusters {
		if c.fail(s.unavailable(c.index)); c.index != s.own && c.client != nil {
			errs = append(errs, c.client.Close())
		}
	}
	return errors.Join(errs...)
}

// Count implements engine.Shards.
func (s *Store) Count() int { return len(s.clusters) }

// Own implements engine.Shards.
func (s *Store) Own() int { return s.own }

// Available implements engine.Shards.
func (s *Store) Available(shard int) context.Context {
	available, _, _ := s.clusters[shard].state()
	return available
}

// Clients returns a client for each cluster, or nil for one that is unavailable.
func (s *Store) Clients() []clientv3.KV {
	clients := make([]clientv3.KV, len(s.clusters))
	for i, c := range s.clusters {
		if available, client, _ := c.state(); available.Err() == nil {
			clients[i] = client
		}
	}
	return clients
}

// Others returns the clients of the other clusters. It fails if one is unavailable.
func (s *Store) Others() ([]clientv3.KV, error) {
	var others []clientv3.KV
	for _, c := range s.clusters {
		available, client, _ := c.state()
		if available.Err() != nil {
			return nil, context.Cause(available)
		}
		if c.index != s.own {
			others = append(others, client)
		}
	}
	return others, nil
}

// use runs work on a cluster, and interrupts it if the cluster becomes unavailable.
func (s *Store) use(ctx context.Context, shard int, work func(context.Context, *etcdstore.Store) error) error {
	available, _, store := s.clusters[shard].state()
	if available.Err() != nil {
		return context.Cause(available)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(available, cancel)()
	err := work(ctx, store)
	if err != nil && available.Err() != nil {
		return context.Cause(available)
	}
	return err
}

// Claim implements engine.Store. It first checks that the cluster has not been replaced by an empty one.
func (s *Store) Claim(ctx context.Context, holder string, slots []int, epoch func(n int) uint64) ([]engine.Claim, error) {
	if i := slices.IndexFunc(slots, func(n int) bool { return slot.ShardOf(n, s.Count()) != s.own }); i >= 0 {
		return nil, fmt.Errorf("slot %d is not in etcd cluster %d", slots[i], s.own)
	}
	_, client, _ := s.clusters[s.own].state()
	if err := s.verify(ctx, client, s.own); err != nil {
		return nil, err
	}
	return s.Store.Claim(ctx, holder, slots, epoch)
}

// Load implements engine.Store for a slot of any cluster.
func (s *Store) Load(ctx context.Context, n int, each func(txn.Gid, []byte) error) error {
	return s.use(ctx, slot.ShardOf(n, s.Count()), func(ctx context.Context, store *etcdstore.Store) error { return store.Load(ctx, n, each) })
}

// Get implements engine.Store for a slot of any cluster.
func (s *Store) Get(ctx context.Context, gid txn.Gid) (value []byte, err error) {
	err = s.use(ctx, slot.ShardOf(slot.Of(string(gid)), s.Count()), func(ctx context.Context, store *etcdstore.Store) (err error) {
		value, err = store.Get(ctx, gid)
		return err
	})
	return value, err
}
