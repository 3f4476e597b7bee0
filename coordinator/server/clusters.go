package server

import (
	"context"
	"errors"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/internal/etcdadmin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/identity"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/coordinator/internal/witness"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/etcdread"
)

// arbiterCompactEvery matches the retention of the embedded arbiter members.
const arbiterCompactEvery = 5 * time.Minute

// awaitRegions repeats openRegions while the arbiter is unavailable. The process stays alive and unready meanwhile.
// It must not start from the region's own records: its slots may have been failed over while it was down.
func (s *Server) awaitRegions(ctx context.Context) error {
	defer s.receiveMeanwhile(ctx)()
	for {
		err := timed(s.openRegions)(ctx)
		if !services.Unavailable(err) {
			return err
		}
		s.log.Warn("waiting for the arbiter; this coordinator is not ready", "err", err, "runbook", "docs/runbooks/arbiter-lost.md")
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func (s *Server) bindStores(ctx context.Context) error {
	if len(s.cfg.EtcdClusters) > 0 {
		return s.openShards(ctx)
	}
	stores := identity.Stores{Config: s.cfg, Etcd: s.etcd}
	if s.regions != nil {
		stores.Deployment = s.regions.identity.ID
	}
	refusal := stores.Bind(ctx, s.journal, s.log)
	if refusal == nil || s.regions == nil {
		return refusal
	}
	var err error
	if stores.WitnessedJournal, err = witness.JournalOf(ctx, s.regions.arbiter, s.cfg.Region); err != nil {
		return errors.Join(refusal, err)
	}
	return stores.Bind(ctx, s.journal, s.log)
}

// maintainClusters compacts the region's etcd and the arbiter, as far as the configuration allows.
func (s *Server) maintainClusters(ctx context.Context, g *errgroup.Group) {
	maintain := func(name string, cli *clientv3.Client, prefix, mode string, interval time.Duration) {
		g.Go(func() error {
			log := s.log.With("cluster", name)
			statusCtx, cancel := context.WithTimeout(ctx, etcdstore.DialTimeout)
			defer cancel()
			if member, err := etcdread.Fullest(statusCtx, cli); ctx.Err() == nil && (err != nil || member.DbSizeQuota == 0) {
				log.Warn("the quota is unknown, so new transactions are not refused before etcd is full", "fix", "set "+name+"-quota-bytes", "err", err)
			}
			etcdadmin.Compact(ctx, cli, prefix, mode, interval, log)
			return nil
		})
	}
	if s.cfg.Embedded {
		g.Go(func() error { s.store.Maintain(ctx, compactEvery); return nil })
	} else {
		maintain("etcd", s.etcd, etcdstore.Prefix, s.cfg.EtcdCompaction, compactEvery)
	}
	if s.shards != nil {
		g.Go(func() error { s.shards.Run(ctx); return nil })
	}
	if r := s.regions; r != nil {
		maintain("arbiter", r.client, arbiter.Prefix, r.file.ArbiterOptions.Compaction, arbiterCompactEvery)
	}
}
