package server

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/lockstep-tx/lockstep/coordinator/internal/control"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/coordinator/internal/text"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// This file exports the headline of lockstep region status, so that one alert can name an incident's cause.

var incidentDesc = prometheus.NewDesc("lockstep_incident", "The share of requests that fail while the first problem of lockstep region status is critical. Otherwise 0, with empty labels.",
	[]string{"component", "cause", "runbook"}, nil)

// incidentEvery is the least time between two readings of the status.
const incidentEvery = 10 * time.Second

// incidentGauge reads the status after a scrape, for the next one. A silent region would otherwise make the scrape time out.
type incidentGauge struct {
	scraped chan struct{}
	latest  atomic.Pointer[prometheus.Metric]
}

// Describe implements prometheus.Collector.
func (*incidentGauge) Describe(to chan<- *prometheus.Desc) { to <- incidentDesc }

// Collect implements prometheus.Collector.
func (g *incidentGauge) Collect(to chan<- prometheus.Metric) {
	select {
	case g.scraped <- struct{}{}:
	default:
	}
	to <- *g.latest.Load()
}

func (s *Server) gaugeIncident(ctx context.Context) error {
	g := &incidentGauge{scraped: make(chan struct{}, 1)}
	g.latest.Store(new(incidentOf(nil)))
	if err := s.metrics.Registry().Register(g); err != nil {
		return err
	}
	for {
		if !delay.Wait(ctx, incidentEvery) {
			return nil
		}
		select {
		case <-g.scraped:
		case <-ctx.Done():
			return nil
		}
		if speaksForRegion := s.mine(0) || !s.ready(); !speaksForRegion {
			g.latest.Store(new(incidentOf(nil)))
			tasks.RoundEnded(ctx, nil)
		} else if status, err := s.controlService().Monitor().Status(ctx); err == nil {
			g.latest.Store(new(incidentOf(status)))
			tasks.RoundEnded(ctx, nil)
		} else if ctx.Err() == nil {
			s.log.Warn("the metric lockstep_incident was not updated", "err", err)
		}
	}
}

// incidentOf quotes only the errors of servers, because no client may write a label. status may be nil.
func incidentOf(status *control.Status) prometheus.Metric {
	if status == nil || len(status.Issues) == 0 || !status.Issues[0].Critical {
		return prometheus.MustNewConstMetric(incidentDesc, prometheus.GaugeValue, 0, "", "", "")
	}
	issue := status.Issues[0]
	if issue.Part.MayQuoteClients() {
		issue.Part.Name = ""
		issue.Summary = "lockstep region status has the cause"
	}
	return prometheus.MustNewConstMetric(incidentDesc, prometheus.GaugeValue, status.FailedShare(),
		cmp.Or(issue.Part.String(), "deployment"), text.Escape(issue.Summary), issue.Runbook)
}
