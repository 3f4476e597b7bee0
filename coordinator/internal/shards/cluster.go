package shards

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	probeInterval = 500 * time.Millisecond
	// probeTimeout covers a leader election.
	probeTimeout = 3 * time.Second
)

// cluster is the state of one etcd cluster, as this process sees it.
type cluster struct {
	index int

	mu sync.Mutex
	// client and store are nil until the cluster has answered once.
	client *clientv3.Client
	store  *etcdstore.Store
	// available ends when a probe fails, and is replaced when one succeeds.
	available context.Context
	fail      context.CancelCauseFunc
	view      engine.View
}

func (c *cluster) state() (context.Context, *clientv3.Client, *etcdstore.Store) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.available, c.client, c.store
}

// unavailable is the error for requests. It omits the cause, which is logged, because it may contain addresses.
func (s *Store) unavailable(i int) error {
	first, last := slot.ShardRange(i, s.Count())
	return engine.ShardError(fmt.Sprintf("etcd cluster %d (slots %d-%d) is unavailable", i, first, last))
}

// monitor probes a cluster until ctx ends.
func (s *Store) monitor(ctx context.Context, c *cluster) {
	for failing := false; ; {
		err := s.probe(ctx, c)
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			c.fail(s.unavailable(c.index))
			s.notify()
			if !failing {
				s.log.Error("an etcd cluster is unavailable; requests for its slots fail", "cluster", c.index, "err", err)
			}
		case failing:
			s.log.Info("an etcd cluster is available again", "cluster", c.index)
		}
		failing = err != nil
		tasks.RoundEnded(ctx, err)
		if !delay.Wait(ctx, probeInterval) {
			return
		}
	}
}

// probe verifies a cluster's identity and makes the cluster available. It is the only writer of the
// connection, and its calls do not overlap, so it reads c without the lock.
func (s *Store) probe(ctx context.Context, c *cluster) error {
	probe, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if c.client == nil {
		client, err := dial(probe, s.cfg, c.index, s.log)
		if err != nil {
			return err
		}
		c.mu.Lock()
		c.client, c.store = client, etcdstore.New(client, s.log)
		c.mu.Unlock()
	}
	if err := s.verify(probe, c.client, c.index); err != nil {
		c.client.ActiveConnection().ResetConnectBackoff() // gRPC would otherwise wait up to two minutes to reconnect.
		return err
	}
	if c.available.Err() == nil {
		return nil
	}
	available, fail := context.WithCancelCause(context.Background())
	if c.index != s.own {
		if err := s.follow(available, c); err != nil {
			fail(err)
			return err
		}
	}
	c.mu.Lock()
	c.available, c.fail = available, fail
	c.mu.Unlock()
	s.notify()
	return nil
}

// follow reads another cluster's members and holders, and keeps them current until ctx ends.
func (s *Store) follow(ctx context.Context, c *cluster) error {
	views, err := c.store.Watch(ctx)
	if err != nil {
		return err
	}
	first, ok := <-views
	if !ok {
		return errors.New("the watch of the cluster's coordinators ended")
	}
	update := func(v engine.View) {
		c.mu.Lock()
		if ctx.Err() == nil {
			c.view = v
		}
		c.mu.Unlock()
		s.notify()
	}
	update(first)
	go func() {
		for v := range views {
			update(v)
		}
	}()
	return nil
}
