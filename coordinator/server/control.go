package server

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockstep-tx/lockstep/coordinator/engine"
	"github.com/lockstep-tx/lockstep/coordinator/internal/activity"
	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/console"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/controlhttp"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// controlTimeout limits one round of the control service's requests.
const controlTimeout = 10 * time.Second

// controlPlane wires the control service into a coordinator.
type controlPlane struct {
	api      *controlhttp.API
	activity *activity.Recorder
	local    *adminclient.Single
}

// observer returns the engine's observer, which feeds the metrics and the console's charts.
func (s *Server) observer(next engine.Observer) engine.Observer {
	s.control.activity = &activity.Recorder{Observer: next, Participant: func(url string) string {
		if p := s.participantAt(url); p != nil {
			return p.Name
		}
		return text.Host(url)
	}}
	return s.control.activity
}

// controlService returns a service for one request. Its client remembers which coordinators answered, which must not outlast the request.
func (s *Server) controlService() *control.Service {
	service := &control.Service{Timeout: controlTimeout, Local: s.control.local, Region: s.cfg.Region, ReconState: s.cfg.ReconState}
	if r := s.regions; r != nil {
		service.File, service.Arbiter, service.Branch = r.place.Topology(), r.arbiter, r.http.Transport
		service.Regions = adminclient.New(service.File, r.admin.Transport, "", adminclient.RequestTimeout)
	}
	return service
}

// buildControl makes the control API, whose operations end with ctx, and the watcher. Call it before the admin routes are mounted.
func (s *Server) buildControl(ctx context.Context) {
	s.control.api = &controlhttp.API{Service: s.controlService, Lifetime: ctx, ReadOnlyConsole: s.cfg.Console == "read-only" || s.cfg.Console == "off", Version: s.version, Log: s.log}
	if s.regions != nil {
		s.regions.watcher.Store(s.newWatcher())
	}
}

func (s *Server) retainHistory(ctx context.Context) {
	retention := &control.Retention{Service: s.controlService, Active: func() bool { return s.mine(0) }, Log: s.log}
	if s.cfg.KeepEntries > 0 {
		retention.Keep = max(s.cfg.KeepEntries, s.cfg.KeepOutcomes)
	}
	retention.Run(ctx)
}

func (s *Server) scanForDrift(ctx context.Context) {
	scanner := &control.Scanner{Service: s.controlService, Election: s.regions.client, Owners: s.regions.place.Owners, NotCurrent: s.regions.watcher.Load().NotCurrent, Member: s.member.ID,
		Interval: s.cfg.DriftScanInterval, Share: s.cfg.DriftScanShare, Repair: s.cfg.DriftScan == "repair", AllowUnreadable: s.cfg.DriftScanAllowUnreadable, Log: s.log}
	scanner.Run(ctx)
}

func (s *Server) mountControl(mux *http.ServeMux) {
	s.control.local = adminclient.InProcess(mux)
	mux.HandleFunc("GET "+activity.Path, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(s.control.activity.Buckets()) // fails only if the caller has disconnected
	})
	mux.Handle(controlhttp.Prefix, s.control.api.Handler())
	if s.cfg.Console != "off" {
		mux.Handle(console.Prefix, console.Handler())
		mux.HandleFunc("GET /console", console.Redirect)
	}
}

// gaugeDrift exports the deployment's drift status from every coordinator. The gauges keep their values while the arbiter is unreachable.
func (s *Server) gaugeDrift(ctx context.Context) error {
	findings := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "lockstep_drift_findings", Help: "Unresolved drift findings: open ones have an automatic repair, quarantined ones need manual review."}, []string{"status"})
	finished := prometheus.NewGauge(prometheus.GaugeOpts{Name: "lockstep_drift_scan_finished_timestamp_seconds", Help: "When the last complete drift scan finished; 0 if none has."})
	verified := prometheus.NewGauge(prometheus.GaugeOpts{Name: "lockstep_drift_verified_timestamp_seconds", Help: "The time before which every finished transaction has been compared; 0 if none has."})
	loops := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "lockstep_drift_loop_seconds", Help: "How long one round of a background check of old data takes."}, []string{"over"})
	excluded := prometheus.NewGauge(prometheus.GaugeOpts{Name: "lockstep_drift_verified_exclusions", Help: "The number of exclusions from the verified time, which lockstep region status lists as not verified."})
	for _, gauge := range []prometheus.Collector{findings, finished, verified, excluded, loops} {
		if err := s.metrics.Registry().Register(gauge); err != nil {
			return err
		}
	}
	for {
		drift := s.controlService().Drift()
		status, err := drift.DriftStatus(ctx)
		if err == nil {
			findings.WithLabelValues("open").Set(float64(status.Open))
			findings.WithLabelValues("quarantined").Set(float64(status.Quarantined))
			finished.Set(float64(status.FinishedMillis / 1000))
			excluded.Set(float64(len(status.Excluded)))
			loops.Reset()
			for _, loop := range status.Loops {
				loops.WithLabelValues(loop.Over).Set(float64(loop.ExpectedMillis) / 1000)
			}
			err = drift.HoldBack(ctx, &status) // It comes last, because it may wait for an unreachable region.
		}
		tasks.RoundEnded(ctx, err)
		if err == nil {
			verified.Set(float64(status.VerifiedMillis / 1000))
		} else if ctx.Err() == nil {
			s.log.Warn("the drift metrics were not updated", "err", err)
		}
		if !delay.Wait(ctx, min(max(s.cfg.DriftScanInterval, time.Second), 30*time.Second)) {
			return nil
		}
	}
}

func (s *Server) scansForDrift() bool {
	return s.cfg.DriftScan == "detect" || s.cfg.DriftScan == "repair"
}
