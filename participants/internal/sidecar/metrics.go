package sidecar

import (
	"database/sql"
	"errors"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/lockstep-tx/lockstep/participants/barrier"
)

// metrics has no label with a client's text. Coordinators count the branch calls.
type metrics struct {
	registry    *prometheus.Registry
	plans       *prometheus.CounterVec
	planning    *prometheus.HistogramVec
	requests    *prometheus.CounterVec
	dueFailures *prometheus.CounterVec
}

func newMetrics(db *sql.DB) *metrics {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), collectors.NewDBStatsCollector(db, "sidecar"))
	with := promauto.With(registry)
	return &metrics{
		registry:    registry,
		plans:       with.NewCounterVec(prometheus.CounterOpts{Name: "lockstep_sidecar_plans_total", Help: "Plans that were asked of the file or the application."}, []string{"branch", "outcome"}),
		planning:    with.NewHistogramVec(prometheus.HistogramOpts{Name: "lockstep_sidecar_plan_seconds", Help: "Time to make a plan."}, []string{"branch"}),
		requests:    with.NewCounterVec(prometheus.CounterOpts{Name: "lockstep_sidecar_requests_total", Help: "HTTP requests from coordinators and applications."}, []string{"code"}),
		dueFailures: with.NewCounterVec(prometheus.CounterOpts{Name: "lockstep_sidecar_due_failures_total", Help: "Runs for due rows that were refused."}, []string{"table"}),
	}
}

func (m *metrics) notePlan(name string, took time.Duration, err error) {
	outcome := "made"
	if errors.Is(err, barrier.ErrInvalid) {
		outcome = "invalid"
	} else if err != nil {
		outcome = "unavailable"
	}
	m.plans.WithLabelValues(name, outcome).Inc()
	m.planning.WithLabelValues(name).Observe(took.Seconds())
}

func (m *metrics) handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{})
}

func (m *metrics) count(next http.Handler) http.Handler {
	return promhttp.InstrumentHandlerCounter(m.requests, next)
}
