package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/health"
	"github.com/lockstep-tx/lockstep/coordinator/internal/watcher"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

// This file connects the watcher of --survive region to this coordinator.

func (s *Server) watchRegions(ctx context.Context) error {
	r := s.regions
	w := &watcher.Watcher{Member: s.member.ID, Wants: s.cfg.SurvivesRegion(), FailbackAfter: s.cfg.FailbackAfter,
		Arbiter: r.arbiter, Place: r.place, Probe: s.probeForReport, Log: s.log,
		Task: func() control.Unattended { return s.controlService().Unattended(s.member.ID, s.log) }}
	options := prometheus.GaugeOpts{Name: "lockstep_survives_region", Help: "1 if --survive region protects the deployment, and a second region could take over now."}
	if err := s.metrics.Registry().Register(prometheus.NewGaugeFunc(options, func() float64 { return oneIf(w.Survives() && !r.lacksMember.Load()) })); err != nil {
		return err
	}
	w.Run(ctx)
	return nil
}

// mayBeDeposed reports whether this coordinator would not have heard of its region's unattended failover.
func (s *Server) mayBeDeposed() bool {
	p := s.regions.place
	owners := p.Owners()
	return (s.cfg.SurvivesRegion() || owners != nil && survival.AnyStrict(owners)) && time.Since(time.UnixMilli(p.Heard())) > survival.SilentFor
}

// probeForReport returns the parts of this coordinator's report that take time to find.
func (s *Server) probeForReport(ctx context.Context, phase survival.Phase) (report survival.Report) {
	var probes sync.WaitGroup
	probes.Go(func() { report.FailingService = s.failingService(ctx) })
	probes.Go(func() { report.Unreachable = s.controlService().Monitor().Unreachable(ctx, s.cfg.Region, probeTimeout) })
	probes.Wait()
	report.FailingStore = control.FailingStore(s.failing())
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
		if report.Adopted, report.Protected, err = s.runner.Protected(ctx, owners); err != nil && ctx.Err() == nil {
			s.log.Warn("could not list the protected slots; retrying", "err", err)
		}
	}
	return report
}

// failingService names a replicated participant that is down in this region. A failover would not help any other.
func (s *Server) failingService(ctx context.Context) string {
	table := s.regions.place.Registry().Table()
	if table == nil {
		return ""
	}
	components, _ := s.probeComponents(ctx)
	s.regions.lacksMember.Store(slices.ContainsFunc(components, func(c health.Component) bool { return c.Kind == health.ArbiterMember && !c.Up }))
	return control.FailingService(table, components)
}

// journalEnds returns the last event of each chain in the journal, by origin and slot, including unpublished ones.
func (s *Server) journalEnds(ctx context.Context) (map[[2]int]uint64, error) {
	const page = 1000
	own := s.regions.place.Index()
	marks, marksErr := s.journal.Marks(ctx)
	published, err := s.journal.Published(ctx, own)
	if err = errors.Join(err, marksErr); err != nil {
		return nil, err
	}
	ends := map[[2]int]uint64{}
	for _, m := range slices.Concat(marks, published) {
		ends[[2]int{m.Origin, m.Slot}] = m.Head.Seq
	}
	var reads errgroup.Group
	merged, ownEnds := s.journal.Merged(), make([]uint64, slot.Count)
	for n := range ownEnds {
		ownEnds[n] = ends[[2]int{own, n}]
		reads.Go(func() error {
			for {
				events, err := merged.EventsAfter(ctx, own, n, ownEnds[n], page)
				if err != nil {
					return fmt.Errorf("read the end of slot %d: %w", n, err)
				}
				if len(events) == 0 {
					return nil
				}
				ownEnds[n] = events[len(events)-1].Head.Seq
			}
		})
	}
	if err := reads.Wait(); err != nil {
		return nil, err
	}
	for n, end := range ownEnds {
		if end > 0 {
			ends[[2]int{own, n}] = end
		}
	}
	return ends, nil
}
