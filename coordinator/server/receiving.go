package server

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/identity"
	"github.com/lockstep-tx/lockstep/coordinator/internal/lastknown"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/internal/witness"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/eventlog"
	"github.com/lockstep-tx/lockstep/region/replica"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// This file keeps a region receiving events while the arbiter is unavailable. Under --survive region nobody commits then.

const (
	rememberEvery = 2 * time.Second
	// receiveAfter spares a normal start the work.
	receiveAfter = 2 * time.Second
)

func (s *Server) openLastKnown(ctx context.Context) (err error) {
	if s.cfg.RegionsFile != "" && !s.cfg.SurvivesRegion() {
		s.lastKnown, err = lastknown.Open(ctx, s.etcd, s.log)
	}
	return err
}

// knownSeals returns replica.Config.KnownSeals. With two regions, a failover has frozen the only other journal. A third region
// may have missed the failover, and would accept events after its seal, so it waits for the arbiter.
func (s *Server) knownSeals(deployment string, regions func() arbiter.Deployment) func(int, slot.Epoch) ([]slot.Seal, bool) {
	if s.lastKnown == nil {
		return nil
	}
	return func(n int, epoch slot.Epoch) ([]slot.Seal, bool) {
		if now := regions(); len(now.Members()) > 2 {
			return nil, false
		}
		return s.lastKnown.SealsBefore(deployment, n, epoch)
	}
}

func (s *Server) rememberArbiter(ctx context.Context) {
	for r := s.regions; ; {
		round, cancel := context.WithTimeout(ctx, controlTimeout)
		err := s.lastKnown.Update(round, r.arbiter, lastknown.Deployment{Regions: r.place.Deployment(), Identity: r.identity}, r.place.Owners())
		cancel()
		tasks.RoundEnded(ctx, err)
		if err != nil { // Status reports an etcd or an arbiter that does not answer.
			s.log.Debug("could not store what the arbiter last said", "err", err)
		}
		if !delay.Wait(ctx, clock.UntilTick(rememberEvery)) {
			return
		}
	}
}

// receiveMeanwhile receives events until stop is called.
func (s *Server) receiveMeanwhile(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var receiving sync.WaitGroup
	if s.lastKnown != nil && s.lastKnown.Deployment != nil && len(s.lastKnown.Deployment.Regions.Members()) == 2 {
		receiving.Go(func() {
			if !delay.Wait(ctx, receiveAfter) {
				return
			}
			if err := s.receive(ctx, s.lastKnown.Deployment); err != nil && ctx.Err() == nil {
				s.log.Warn("this coordinator receives no events while it waits for the arbiter", "err", err)
			}
		})
	}
	return func() {
		cancel()
		receiving.Wait()
	}
}

func (s *Server) receive(ctx context.Context, known *lastknown.Deployment) error {
	// The other regions count an event as safe once this journal has it, so these must be the stores that last served.
	if hasServed, err := s.hasServedHere(ctx); !hasServed {
		return cmp.Or(err, errors.New("its etcd was moved or restored"))
	}
	if err := (identity.Stores{Config: s.cfg, Etcd: s.etcd, Deployment: known.Identity.ID}).Check(ctx); err != nil {
		return err
	}
	file, err := topology.Load(s.cfg.RegionsFile, s.cfg.ArbiterEndpoints...)
	if err != nil {
		return err
	}
	peers, err := s.replicationPeers(&known.Regions, file, known.Identity)
	if err != nil {
		return err
	}
	service, err := replica.New(replica.Config{
		Region: s.cfg.Region, Index: known.Regions.Index(s.cfg.Region), Journal: s.journal, Partitions: file.Partitions, Peers: peers, Log: s.log,
		Kafka: eventlog.Options{Deployment: known.Identity.ID}, HTTP: s.peerClient(),
		KnownSeals: s.knownSeals(known.Identity.ID, func() arbiter.Deployment { return known.Regions }),
		Seals:      func(context.Context, int) ([]slot.Seal, error) { return nil, errors.New(health.WaitingForArbiter) },
	})
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/", s.front.answerStarting)
	mux.Handle("GET "+replica.ReceivedPath, s.guard.HTTP(service.ReceivedHandler(), false, s.adminRole, admin.Refuse))
	s.front.open(mux)
	defer s.front.handler.Store(nil)
	s.log.Info("receiving the other regions' events while waiting for the arbiter")
	service.ReceiveOnly(ctx)
	return nil
}

func (s *Server) hasServedHere(ctx context.Context) (bool, error) {
	location, err := s.etcdLocation(ctx)
	if err != nil {
		return false, err
	}
	return witness.HasServedAt(ctx, s.etcd, location)
}
