package server

import (
	"context"
	"fmt"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/identity"
	"github.com/lockstep-tx/lockstep/coordinator/internal/shards"
)

// openShards replaces the pairing of one etcd cluster in a region that has several.
func (s *Server) openShards(ctx context.Context, stores identity.Shards) (err error) {
	if s.shards, err = shards.Open(ctx, stores, s.etcd, s.journal, s.log); err != nil {
		return err
	}
	s.onClose(s.shards.Close)
	return nil
}

// regionStore can read the records of all of the region's slots.
func (s *Server) regionStore() engine.Store {
	if s.shards == nil {
		return s.store
	}
	return s.shards
}

// engineShards is nil in a region with one etcd cluster.
func (s *Server) engineShards() engine.Shards {
	if s.shards == nil {
		return nil
	}
	return s.shards
}

// failingShards returns the clusters that do not answer or have no coordinator. They do not affect readiness.
func (s *Server) failingShards() (failing []health.Component) {
	if s.shards == nil {
		return nil
	}
	for i := range s.shards.Count() {
		if err := s.runner.CheckShard(i); err != nil {
			failing = append(failing, health.Observed(health.Etcd, s.cfg.Region, fmt.Sprint("cluster ", i), err))
		}
	}
	return failing
}

func (s *Server) registerShardGauges(context.Context) error {
	if s.shards == nil {
		return nil
	}
	for i := range s.shards.Count() {
		options := prometheus.GaugeOpts{Name: "lockstep_etcd_cluster_up", Help: "1 if the etcd cluster answers and has a coordinator.", ConstLabels: prometheus.Labels{"etcd_cluster": strconv.Itoa(i)}}
		err := s.metrics.Registry().Register(prometheus.NewGaugeFunc(options, func() float64 {
			if s.runner.CheckShard(i) != nil {
				return 0
			}
			return 1
		}))
		if err != nil {
			return err
		}
	}
	return nil
}
