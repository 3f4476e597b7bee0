package server

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockstep-tx/lockstep/coordinator/api/admin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/coordinator/internal/unreplicated"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// trackReplication loads the age of the region's unreplicated commits.
func (s *Server) trackReplication(ctx context.Context) error {
	r := s.regions
	if r == nil {
		return nil
	}
	first, last := slot.ShardRange(r.witness.Cluster, r.witness.Clusters)
	r.unreplicated = &unreplicated.Tracker{Region: s.cfg.Region, First: first, Last: last, Etcd: s.etcd, Journal: s.journal, Arbiter: r.arbiter, View: r.place, Log: s.log}
	if err := r.unreplicated.Load(ctx); err != nil {
		return fmt.Errorf("read how far the region is replicated: %w", err)
	}
	options := prometheus.GaugeOpts{Name: "lockstep_unreplicated_age_seconds", Help: "Upper bound for the age of the oldest event that no other live region has."}
	return s.metrics.Registry().Register(prometheus.NewGaugeFunc(options, func() float64 { return r.unreplicated.Age(time.Now()).Seconds() }))
}

// lagging returns why new transactions may not have regional durability, or nil.
func (s *Server) lagging() error {
	limit := s.cfg.MaxUnreplicatedAge
	if s.regions == nil || limit == 0 || s.boundLiftedFor() > 0 {
		return nil
	}
	if age := s.regions.unreplicated.Age(time.Now()); age > limit {
		return fmt.Errorf("region %s has commits that no other region has received for %v, and --max-unreplicated-age is %v", s.cfg.Region, age.Truncate(time.Second), limit)
	}
	return nil
}

// longestLift keeps a forgotten lift from lasting.
const longestLift = 24 * time.Hour

func (s *Server) boundLiftedFor() time.Duration {
	if until := s.regions.boundLiftedUntil.Load(); until != nil {
		return max(0, time.Until(*until))
	}
	return 0
}

func (s *Server) serveLiftBound(w http.ResponseWriter, r *http.Request) {
	period, err := time.ParseDuration(r.URL.Query().Get("for"))
	if err != nil || period < 0 || period > longestLift {
		admin.Refuse(w, r, http.StatusBadRequest, fmt.Sprintf("for must be a duration from 0 to %v", longestLift))
		return
	}
	admin.AuditOf(r.Context(), s.log, "lift bound", nil, "for", period, "reason", text.Shorten(r.URL.Query().Get("reason"), 500))
	s.regions.boundLiftedUntil.Store(new(time.Now().Add(period)))
	respondJSON(w, r, struct{}{}, s.runner.ReadLossBound(r.Context()))
}

// lossBound implements engine.LossBound.
type lossBound struct{ server *Server }

// Exceeded implements engine.LossBound.
func (b lossBound) Exceeded() error { return b.server.lagging() }
