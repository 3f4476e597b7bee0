package server

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/internal/doctor"
	"github.com/lockstep-tx/lockstep/coordinator/internal/etcdadmin"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/workhealth"
)

// readyGrace is how long a dependency may fail before the coordinator is unready. It covers a leader election.
const readyGrace = 5 * time.Second

// monitor probes a dependency. database is set if that is one of the journal's.
type monitor struct {
	*health.Monitor
	target   health.Target
	database *journal.Journal
}

// fault returns nil unless the dependency is a database that rejects real writes.
func (m monitor) fault() *workhealth.Fault {
	if m.database == nil {
		return nil
	}
	return m.database.Fault()
}

// buildMonitors prepares the probes of etcd, the journal's databases and the region's own Kafka.
func (s *Server) buildMonitors(context.Context) error {
	add := func(kind health.Kind, name string, db *journal.Journal, probe func(context.Context) error) {
		target := health.Target{Kind: kind, Region: s.cfg.Region, Name: name}
		noted := func(ctx context.Context) error { return s.noteProbe(target, func() error { return probe(ctx) }) }
		s.monitors = append(s.monitors, monitor{&health.Monitor{Name: health.Component{Kind: kind, Name: name}.Key(), Probe: noted}, target, db})
	}
	add(health.Etcd, "", nil, func(ctx context.Context) error { return etcdadmin.CheckWritable(ctx, s.etcd, etcdstore.Prefix) })
	databases := s.journal.Databases()
	for i, db := range databases {
		add(health.Journal, health.JournalDatabase(i, len(databases)), db, func(ctx context.Context) error { return probeJournal(ctx, db) })
	}
	if s.regions != nil {
		add(health.Kafka, "", nil, s.regions.replica.CheckKafka)
	}
	for _, m := range s.monitors {
		options := prometheus.GaugeOpts{Name: "lockstep_dependency_up", Help: "1 if the last probe of the dependency succeeded, and it accepts real writes.", ConstLabels: prometheus.Labels{"dependency": m.Name}}
		err := s.metrics.Registry().Register(prometheus.NewGaugeFunc(options, func() float64 {
			return oneIf(m.observe().Up)
		}))
		if err != nil {
			return err
		}
	}
	ready := prometheus.GaugeOpts{Name: "lockstep_ready", Help: "1 if /readyz succeeds."}
	return errors.Join(s.metrics.Registry().Register(prometheus.NewGaugeFunc(ready, func() float64 { return oneIf(s.ready()) })), s.metrics.Registry().Register(pathGauges{s}))
}

// probeJournal also starts the search for what slow writes wait for, so that the first status has the answer.
func probeJournal(ctx context.Context, db *journal.Journal) error {
	db.SlowWrites()
	return db.CheckWritable(ctx)
}

// unready returns why the coordinator should get no requests, or "". The text is shown without authentication.
func (s *Server) unready() string {
	// All coordinators share the journal's databases, so one failed database must not take them out of the load balancer.
	hasJournal := slices.ContainsFunc(s.monitors, func(m monitor) bool { return m.database != nil && m.Err(readyGrace) == nil })
	needsKafka := !s.cfg.ReadyWithoutKafka && !s.isProtected()
	for _, m := range s.monitors {
		isOptional := m.database != nil && hasJournal || m.target.Kind == health.Kafka && !needsKafka
		err := m.Err(readyGrace)
		if isOptional || err == nil {
			continue
		}
		// A load balancer has no better choice than the last serving region, which can commit for a while without its journal.
		if m.target.Kind == health.Etcd || errors.Is(err, health.ErrStarting) || !s.isLastRegion() {
			return m.Name + " does not accept writes; see the log or run lockstep doctor"
		}
	}
	if s.stopping.Load() || !s.runner.Ready() {
		return "some slots have no holder yet, or this coordinator is stopping"
	}
	return ""
}

// observe returns the state of the dependency's probe and of its real work.
func (m monitor) observe() health.Component {
	err, fault := m.Err(0), m.fault()
	var forMillis int64
	if err != nil {
		forMillis = max(1, m.FailingFor().Milliseconds())
		if m.database != nil && !errors.Is(err, health.ErrStarting) {
			if stall := m.database.Stall(); stall != "" {
				err = health.Stalled.Errorf("%s", stall)
			}
		}
	}
	isDegraded := err == nil && fault != nil && !fault.OfServer
	if fault != nil {
		forMillis = max(forMillis, fault.ForMillis)
		if err == nil {
			err = errors.New("it rejects writes: " + fault.Cause)
		}
	}
	c := health.Observed(m.target.Kind, m.target.Region, m.target.Name, err)
	c.Degraded = isDegraded
	c.FailingMillis = forMillis
	return c
}

// failures returns the dependencies that do not work, or reject some of their work.
func (s *Server) failures() (out []health.Component) {
	for _, m := range s.monitors {
		if c := m.observe(); !c.Up {
			out = append(out, c)
		}
	}
	return append(out, s.failingShards()...)
}

// addFailure puts a dependency into a status, and into the maps that older releases read.
func addFailure(status *RegionStatus, c health.Component) {
	status.Failures = append(status.Failures, c)
	if c.Degraded {
		status.Degraded[c.Key()] = c.Cause
	} else {
		status.Failing[c.Key()] = c.Cause
	}
	if c.FailingMillis > 0 {
		status.FailingMillis[c.Key()] = c.FailingMillis
	}
}

func (s *Server) addFailures(status *RegionStatus) {
	status.Failing, status.Degraded, status.FailingMillis = map[string]string{}, map[string]string{}, map[string]int64{}
	for _, c := range s.failures() {
		addFailure(status, c)
	}
}

// failing returns the errors of the dependencies that do not work at all.
func (s *Server) failing() map[string]string {
	var status RegionStatus
	s.addFailures(&status)
	return status.Failing
}

// warnings describes the current problems for lockstep status.
func (s *Server) warnings() (out []string) {
	if why := s.unready(); why != "" {
		out = append(out, "this coordinator is not ready, so its list of members may be out of date: "+why)
	}
	for _, m := range s.monitors {
		if c := m.observe(); !c.Up {
			out = append(out, m.Name+": "+c.Cause)
		}
	}
	out = slices.Concat(out, s.participantStoreWarnings(), s.confinementWarnings(), s.pathWarnings())
	for _, c := range s.failingShards() {
		out = append(out, c.Cause)
	}
	return out
}

// grpcHealth serves readiness through grpc.health.v1.
type grpcHealth struct {
	healthpb.UnimplementedHealthServer
	s *Server
}

func (h *grpcHealth) state(service string) healthpb.HealthCheckResponse_ServingStatus {
	switch path := "/" + service + "/"; {
	case service != "" && path != dtmService && path != nativeService:
		return healthpb.HealthCheckResponse_SERVICE_UNKNOWN
	case h.s.ready():
		return healthpb.HealthCheckResponse_SERVING
	}
	return healthpb.HealthCheckResponse_NOT_SERVING
}

// Check implements healthpb.HealthServer.
func (h *grpcHealth) Check(_ context.Context, req *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	state := h.state(req.GetService())
	if state == healthpb.HealthCheckResponse_SERVICE_UNKNOWN {
		return nil, status.Error(codes.NotFound, "unknown service")
	}
	return &healthpb.HealthCheckResponse{Status: state}, nil
}

// Watch implements healthpb.HealthServer. Unlike gRPC's own implementation, it ends at shutdown and so does not delay the drain.
func (h *grpcHealth) Watch(req *healthpb.HealthCheckRequest, stream healthpb.Health_WatchServer) error {
	for last := healthpb.HealthCheckResponse_UNKNOWN; ; {
		if state := h.state(req.GetService()); state != last {
			if err := stream.Send(&healthpb.HealthCheckResponse{Status: state}); err != nil {
				return err
			}
			last = state
		}
		if h.s.stopping.Load() {
			return status.Error(codes.Unavailable, "the coordinator is stopping")
		}
		if !delay.Wait(stream.Context(), 250*time.Millisecond) {
			return status.FromContextError(stream.Context().Err()).Err()
		}
	}
}

// reportTopic logs the problems of the region's Kafka topic once, as soon as Kafka works.
func (s *Server) reportTopic(ctx context.Context) {
	for ok := false; !ok; ok = s.failing()["kafka"] == "" {
		if !delay.Wait(ctx, readyGrace) {
			return
		}
	}
	for _, problem := range doctor.Topic(ctx, s.cfg, s.regions.file, s.regions.identity) {
		if ctx.Err() == nil {
			s.log.Warn("the Kafka topic needs attention", "check", problem.Check, "found", problem.Detail, "fix", problem.Fix)
		}
	}
}
