package server

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/telemetry"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// compactEvery is how often the store's history is dropped, trimEvery how often the journal's.
const (
	compactEvery = 10 * time.Second
	trimEvery    = time.Minute
)

// Run serves until ctx ends, then stops in order and returns nil. Any other end is an error; see ErrStoresRefused.
func (s *Server) Run(ctx context.Context) error {
	defer func() {
		if err := s.Close(); err != nil {
			s.log.Error("not everything was closed", "err", err)
		}
	}()
	s.warn()
	if s.cfg.PyroscopeUrl != "" {
		stop, err := telemetry.StartTenantProfiles(s.cfg.PyroscopeUrl, s.cfg.PyroscopeTenant, s.cfg.Region, s.member.ID, s.log)
		if err != nil {
			return err
		}
		s.onClose(stop)
	}
	// Three lives, ended one after the other: the listeners, the engine, and what serves it.
	engineCtx, stopEngine := context.WithCancel(context.WithoutCancel(ctx))
	backCtx, stopBack := context.WithCancel(context.WithoutCancel(ctx))
	defer stopEngine()
	defer stopBack()
	g, gctx := errgroup.WithContext(backCtx)
	g.Go(func() (err error) {
		s.labelled(anyMode, "engine", func() { err = s.runner.Run(engineCtx) })
		if engineCtx.Err() != nil {
			return nil
		}
		return err
	})
	s.buildControl(gctx)
	s.tasks.Start(gctx, g, s.metrics.Registry(), s.backgroundTasks(ctx, stopEngine))
	dtmHTTP, rpc := s.httpServer(), s.grpcServer()
	serve := func(f func() error) {
		g.Go(func() error {
			if err := f(); err != nil && !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
				return err
			}
			return nil
		})
	}
	serve(func() error { return dtmHTTP.Serve(s.secure(s.listen.http)) })
	s.front.open(s.adminServer().Handler)
	g.Go(s.front.wait)
	serve(func() error { return rpc.Serve(s.listen.grpc) })
	if err := s.writeAddrFile(); err != nil {
		_, _ = dtmHTTP.Close(), s.front.srv.Close() // nobody was told the addresses
		rpc.Stop()
		stopEngine()
		stopBack()
		return errors.Join(err, g.Wait())
	}
	a := s.Addresses()
	s.log.Info("listening", "http", a.HTTP, "grpc", a.GRPC, "admin", a.Admin, "version", s.version, "region", s.cfg.Region, "member", s.member.ID)
	g.Go(func() error {
		select {
		case <-ctx.Done():
		case <-gctx.Done():
		}
		s.drainRegion(gctx)
		s.stopping.Store(true)
		delay.Wait(gctx, s.cfg.ShutdownDelay)
		s.log.Info("stopping: refusing new requests and finishing those in progress")
		dctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.cfg.DrainTimeout)
		defer cancel()
		s.drain(dctx, dtmHTTP, rpc.GracefulStop, rpc.Stop)
		stopEngine()
		<-s.runner.Done()
		s.takeLastTurn(gctx)
		err := s.front.srv.Shutdown(dctx)
		if errors.Is(err, context.DeadlineExceeded) {
			s.log.Warn("closing the admin requests that have outlasted --drain-timeout")
			err = s.front.srv.Close()
		}
		stopBack()
		return err
	})
	err := g.Wait()
	if ctx.Err() != nil && (err == nil || errors.Is(err, context.Canceled)) {
		s.log.Info("stopped")
		return nil
	}
	return err
}

// ready says that requests may come: every slot has a holder, the dependencies work, and nobody has asked this process to stop.
func (s *Server) ready() bool { return s.unready() == "" }

// drain ends the listeners of clients: requests under way get until ctx ends.
func (s *Server) drain(ctx context.Context, h *http.Server, graceful, hard func()) {
	done := make(chan struct{})
	go func() { graceful(); close(done) }()
	if err := h.Shutdown(ctx); err != nil {
		s.log.Warn("requests were cut off", "err", err)
		h.Close()
	}
	select {
	case <-done:
	case <-ctx.Done():
		hard()
		<-done
	}
}

// trim drops what the journal need not keep any more.
func (s *Server) trim(ctx context.Context) {
	s.advanceSequences(ctx)
	tick := time.NewTicker(s.TrimEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		s.advanceSequences(ctx)
		if s.isRejoining(ctx) {
			continue
		}
		now := s.clock.Now()
		cutoff, err := s.trimCutoff(ctx, now)
		if err != nil {
			s.log.Warn("the journal was not trimmed", "err", err)
			continue
		}
		for {
			n, err := s.journal.Trim(ctx, cutoff, now.Add(-s.cfg.KeepOutcomes).UnixMilli(), 5000)
			if err != nil && ctx.Err() == nil {
				s.log.Warn("the journal was not trimmed", "err", err)
			}
			if n < 5000 || slot.UnlessPartial(err) != nil {
				tasks.RoundEnded(ctx, err)
				break
			}
		}
	}
}

func (s *Server) advanceSequences(ctx context.Context) {
	if err := s.journal.AdvanceSequences(ctx); err != nil && ctx.Err() == nil {
		s.log.Warn("the journal's sequences were not checked", "err", err)
	}
}

// etcdOnly passes the embedded member's own metrics: the default registry's other families are ours already.
type etcdOnly struct{ prometheus.Gatherer }

// Gather is prometheus.Gatherer's.
func (e etcdOnly) Gather() ([]*dto.MetricFamily, error) {
	all, err := e.Gatherer.Gather()
	var out []*dto.MetricFamily
	for _, mf := range all {
		if strings.HasPrefix(mf.GetName(), "etcd_") {
			out = append(out, mf)
		}
	}
	return out, err
}
