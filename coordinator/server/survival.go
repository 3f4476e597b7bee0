package server

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockstep-tx/lockstep/coordinator/internal/adminclient"
	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/watcher"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file connects the watcher of --survive region to this coordinator.

func (s *Server) newWatcher() *watcher.Watcher {
	r := s.regions
	w := &watcher.Watcher{Member: s.member.ID, Wants: s.cfg.SurvivesRegion(), FailbackAfter: s.cfg.FailbackAfter,
		BudgetBytes: s.cfg.ArbiterBudgetMib << 20, KeepFor: s.cfg.KeepOutcomes / 2,
		Arbiter: r.arbiter, Place: r.place, Probe: s.probeForReport, Observe: r.parts.observe, Ping: s.ping, Recovered: s.wakeCallsTo, Log: s.log,
		Task: func() control.Unattended {
			return s.controlService().Unattended(s.member.ID, control.Hooks{Prepare: s.prepareRegion, CheckpointedIn: s.databases.CheckpointedIn, SetAside: s.databases.SetAside}, s.log)
		}}
	return w.Prepared()
}

// ping reports whether any coordinator of a region answers, even with an error.
func (s *Server) ping(ctx context.Context, region string) bool {
	_, err := s.controlService().Regions.Any(ctx, region, "/healthz", nil)
	return err == nil || errors.As(err, new(*adminclient.StatusError))
}

// wakeCallsTo ends the backoff of the calls to a region's accounts.
func (s *Server) wakeCallsTo(region string) {
	var slots []int
	for n, owner := range s.regions.place.Owners() {
		if owner.Region == region {
			slots = append(slots, n)
		}
	}
	s.runner.WakeCalls(slots)
}

// drainRegion precedes a stop with --drain-on-stop. The coordinator serves as usual meanwhile.
func (s *Server) drainRegion(ctx context.Context) {
	if s.cfg.DrainOnStop == 0 || ctx.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.DrainOnStop)
	defer cancel()
	s.log.Info("stopping: asking another region to take the slots, unless a coordinator of this one continues")
	if err := s.regions.watcher.Load().Leave(ctx); err != nil {
		s.log.Warn("stopping without a complete drain", "err", err)
	}
}

// isLeaving reports whether clients should go elsewhere before a stop. A region that has most slots is still needed, because the others may have none.
func (s *Server) isLeaving() bool {
	w := s.regions.watcher.Load()
	return w != nil && w.IsLeaving() && !hasMostSlots(s.cfg.Region, s.homeOf)
}

func hasMostSlots(region string, homeOf func(n int) string) bool {
	return countSlots(region, homeOf) > slot.Count/2
}

// isLastRegion reports whether no other region has slots under --survive region.
func (s *Server) isLastRegion() bool {
	return s.regions != nil && s.regions.place.Owners() != nil && s.usesSurvival() && countSlots(s.cfg.Region, s.homeOf) == slot.Count
}

// isProtected reports whether every region runs with --survive region. This process's flag does not show that during a rollout.
func (s *Server) isProtected() bool {
	if !s.cfg.SurvivesRegion() || s.regions == nil {
		return false
	}
	owners := s.regions.place.Owners()
	return owners != nil && survival.AnyStrict(owners)
}

func countSlots(region string, homeOf func(n int) string) (own int) {
	for n := range slot.Count {
		if homeOf(n) == region {
			own++
		}
	}
	return own
}

// notCurrent is Watcher.NotCurrent for the parts that start before the watcher.
func (r *regions) notCurrent() []string {
	if w := r.watcher.Load(); w != nil {
		return w.NotCurrent()
	}
	return nil
}

func (s *Server) watchRegions(ctx context.Context, w *watcher.Watcher) error {
	r := s.regions
	for _, gauge := range []struct {
		name, help string
		holds      func() bool
	}{
		{"lockstep_survives_region", "1 if --survive region protects the deployment, and a second region could take over now.", func() bool { return w.Survives() && !r.lacksMember.Load() }},
		{"lockstep_survival_enabled", "1 if this coordinator has --survive region, or the deployment has not left that mode.", w.IsActive},
		{"lockstep_no_current_region", "1 if, under --survive region, no current region reports with a working etcd and journal.", w.LacksCurrent},
	} {
		options := prometheus.GaugeOpts{Name: gauge.name, Help: gauge.help}
		if err := s.metrics.Registry().Register(prometheus.NewGaugeFunc(options, func() float64 { return oneIf(gauge.holds()) })); err != nil {
			return err
		}
	}
	w.Run(ctx)
	return nil
}

// mayBeDeposed reports whether this coordinator would not have heard of its region's unattended failover.
func (s *Server) mayBeDeposed() bool {
	heard, w := time.UnixMilli(s.regions.place.Heard()), s.regions.watcher.Load()
	wasPaused := w != nil && w.WasPausedAfter(heard)
	return s.usesSurvival() && (time.Since(heard) > survival.SilentFor || wasPaused)
}

// usesSurvival is also true without the flag, until the deployment has left the mode.
func (s *Server) usesSurvival() bool {
	owners := s.regions.place.Owners()
	return s.cfg.SurvivesRegion() || owners != nil && survival.AnyStrict(owners)
}

// isRejoining reports whether the journal must keep its expired rows. A region posts its backlog late, and its recovery would
// take a recent posting without a row for drift.
func (s *Server) isRejoining(ctx context.Context) bool {
	if s.regions == nil || !s.usesSurvival() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	roster, _, err := s.regions.arbiter.Roster(ctx)
	if err != nil {
		s.log.Warn("the journal was not trimmed", "err", err)
	}
	return err != nil || len(roster.NotCurrent([]string{s.cfg.Region})) > 0
}

// awaitsScans reports whether the journal keeps expired records until the scanner has compared them.
func (s *Server) awaitsScans() bool { return s.regions != nil && s.usesSurvival() && s.scansForDrift() }

// trimCutoff returns the time before which the journal may drop full records, in Unix milliseconds.
func (s *Server) trimCutoff(ctx context.Context, now time.Time) (int64, error) {
	expired := now.Add(-s.cfg.KeepFinished).UnixMilli()
	if !s.awaitsScans() {
		return expired, nil
	}
	ctx, cancel := context.WithTimeout(ctx, controlTimeout)
	defer cancel()
	checkpoint, err := control.ScannerCheckpoint(ctx, s.regions.arbiter)
	return checkpoint.TrimCutoff(expired), err
}

// probeForReport returns the parts of this coordinator's report that take time to find.
func (s *Server) probeForReport(ctx context.Context, phase survival.Phase) (report survival.Report) {
	var probes sync.WaitGroup
	probes.Go(func() { report.FailingService, report.LacksService = s.failingService(ctx) })
	probes.Go(func() { report.Unreachable = s.controlService().Monitor().Unreachable(ctx, s.cfg.Region, probeTimeout) })
	probes.Go(func() { report.Blocked = s.probeConnections(ctx) })
	probes.Wait()
	report.Draining = s.stopping.Load()
	report.Stalled = s.regions.takeover.Stalled()
	failing := s.failing()
	report.FailingStore = control.FailingStore(failing)
	report.LacksService = report.LacksService || s.lacksStore(failing)
	if report.FailingStore != "" { // The journal may come back from a backup.
		s.regions.hasRemoved.Store(false)
	} else if phase == survival.On && !s.regions.hasRemoved.Load() {
		err := s.requireRemovedDecisions(ctx)
		s.regions.hasRemoved.Store(err == nil)
		s.regions.mayBeOutdated.Store(errors.Is(err, errJournalBehind))
		if err != nil {
			report.FailingStore = "a journal that may be outdated"
			s.log.Warn("this region takes no slots until its journal has caught up", "err", err)
		}
	}
	if view := s.runner.View(); view != nil {
		report.Peers = len(view.Members)
	}
	p := s.regions.place
	owners := p.Owners()
	for _, n := range s.runner.Unadopted() {
		if o := owners[n]; o.Region == s.cfg.Region && o.Seal != nil && !o.Forced() {
			report.Stranded = append(report.Stranded, p.RegionName(o.Seal.Epoch.Region()))
		}
	}
	for _, o := range owners {
		if o.Region == s.cfg.Region && o.Status == slot.Taken { // Its failover may have been left unfinished.
			report.Stranded = append(report.Stranded, p.RegionName(o.Lost.Region()))
		}
	}
	report.Stranded = slices.Compact(slices.Sorted(slices.Values(report.Stranded)))
	if phase == survival.Entering {
		var err error
		report.EpochSum = survival.EpochSum(owners)
		if report.Adopted, report.Protected, err = s.protectedSlots(ctx, owners); err != nil && ctx.Err() == nil {
			s.log.Warn("could not list the protected slots; retrying", "err", err)
		}
	}
	return report
}

// protectedSlots is engine.Runner.Protected. It first has the arbiter store the sagas and workflows from before the switch.
func (s *Server) protectedSlots(ctx context.Context, owners *slot.Map) (adopted, protected []int, _ error) {
	dep, err := s.regions.arbiter.Deployment(ctx)
	if err != nil {
		return nil, nil, err
	}
	if err := s.runner.ProtectOpen(ctx, dep.RestoredEpoch); err != nil {
		return nil, nil, err
	}
	return s.runner.Protected(ctx, owners)
}

// lacksStore reports whether this coordinator's etcd or a journal database takes no writes, which no recovery repairs.
// Another etcd cluster does not count, because its coordinator may be waiting for the recovery.
func (s *Server) lacksStore(failing map[string]string) bool {
	return slices.ContainsFunc(s.monitors, func(m monitor) bool { return m.Name != string(health.Kafka) && failing[m.Name] != "" })
}

// failingService returns survival.Report.FailingService and LacksService.
func (s *Server) failingService(ctx context.Context) (name string, isLacking bool) {
	table := s.regions.place.Registry().Table()
	if table == nil {
		return "", false
	}
	components, _ := s.probeComponents(ctx)
	s.regions.lacksMember.Store(slices.ContainsFunc(components, func(c health.Component) bool { return c.Kind == health.ArbiterMember && !c.Up }))
	var down []string
	for _, c := range components {
		if control.FailingService(table, []health.Component{c}) != "" {
			down = append(down, c.Name)
		}
	}
	s.regions.downDatabases.Store(&down)
	own := ownDatabases{s}
	components = slices.DeleteFunc(components, func(c health.Component) bool { return own.isSpared(c.Name) || own.isAbandoned(c.Name) })
	return control.FailingService(table, components), control.LacksService(table, components)
}
