package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/internal/etcdadmin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/identity"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/coordinator/internal/witness"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/delay"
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
		if !delay.Wait(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

func (s *Server) bindStores(ctx context.Context) error {
	clusters, _, err := s.cfg.Shards()
	if err != nil {
		return err
	}
	stores := identity.Stores{Config: s.cfg, Etcd: s.etcd}
	if r := s.regions; r != nil {
		stores.Deployment = r.identity.ID
		var refusal error
		if len(clusters) == 0 { // Only a mismatch needs the arbiter, whose failure here would end the process.
			stores.Owns = func(int) bool { return true }
			if refusal = stores.Bind(ctx, s.journal, s.log); refusal == nil {
				return nil
			}
		}
		owners, err := r.arbiter.Owners(ctx)
		if err != nil {
			return errors.Join(refusal, fmt.Errorf("read the slots' owners: %w", err))
		}
		stores.Owns = func(n int) bool { return s.ownsOrReceives(owners[n]) }
		if s.cfg.SurvivesRegion() {
			stores.IsFailedOver = s.isFailedOver
		}
		if stores.WitnessedJournal, err = witness.JournalOf(ctx, r.arbiter, s.cfg.Region, len(clusters)); err != nil {
			return errors.Join(refusal, err)
		}
	}
	if len(clusters) > 0 {
		return s.openShards(ctx, identity.Shards{Config: s.cfg, Deployment: stores.Deployment, Owns: stores.Owns, WitnessedJournal: stores.WitnessedJournal, IsFailedOver: stores.IsFailedOver})
	}
	return stores.Bind(ctx, s.journal, s.log)
}

// maintainEtcd compacts the region's etcd, as far as the configuration allows.
func (s *Server) maintainEtcd(ctx context.Context) {
	if s.cfg.Embedded {
		s.store.Maintain(ctx, compactEvery)
		return
	}
	s.maintainCluster(ctx, "etcd", s.etcd, etcdstore.Prefix, s.cfg.EtcdCompaction, compactEvery)
}

func (s *Server) maintainArbiter(ctx context.Context) {
	s.maintainCluster(ctx, "arbiter", s.regions.client, arbiter.Prefix, s.regions.file.ArbiterOptions.Compaction, arbiterCompactEvery)
}

func (s *Server) maintainCluster(ctx context.Context, name string, cli *clientv3.Client, prefix, mode string, interval time.Duration) {
	log := s.log.With("cluster", name)
	statusCtx, cancel := context.WithTimeout(ctx, etcdstore.DialTimeout)
	defer cancel()
	if member, err := etcdread.Fullest(statusCtx, cli); ctx.Err() == nil && (err != nil || member.DbSizeQuota == 0) {
		log.Warn("the quota is unknown, so new transactions are not refused before etcd is full", "fix", "set "+name+"-quota-bytes", "err", err)
	}
	etcdadmin.Compact(ctx, cli, prefix, mode, interval, log)
}
