package payments

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
)

// This file counts what this process does. statemetrics.go reads the rest from the database. No label holds a client's text.

const (
	operationPayment = "payment"
	operationRefund  = "refund"
	// anyChannel is the method of a request whose channel is not known from the request alone.
	anyChannel = "channel"
)

type metrics struct {
	registry     *prometheus.Registry
	requests     *prometheus.CounterVec
	latency      *prometheus.HistogramVec
	booked       *prometheus.CounterVec
	jobFailing   *prometheus.GaugeVec
	failingRules prometheus.Gauge
}

func newMetrics(s *Service) *metrics {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), stateCollector{s})
	with := promauto.With(registry)
	m := &metrics{
		registry: registry,
		requests: with.NewCounterVec(prometheus.CounterOpts{Name: "lockstep_payment_requests_total", Help: "Requests to pay or refund, including repeats."},
			[]string{"operation", "method", "outcome"}),
		latency: with.NewHistogramVec(prometheus.HistogramOpts{Name: "lockstep_payment_request_seconds", Help: "Time until such a request was answered."},
			[]string{"operation", "method"}),
		booked: with.NewCounterVec(prometheus.CounterOpts{Name: "lockstep_payment_booked_total", Help: "Payments, refunds and corrections that this process has booked."},
			[]string{"type", "method"}),
		jobFailing: with.NewGaugeVec(prometheus.GaugeOpts{Name: "lockstep_payment_job_failing", Help: "1 if the last round of a background job has failed."},
			[]string{"task"}),
		failingRules: with.NewGauge(prometheus.GaugeOpts{Name: "lockstep_payment_failing_rules", Help: "Risk rules and routes that have failed lately, and are not corrected."}),
	}
	for _, outcome := range []string{"succeeded", "pending", "refused", "limited", "invalid", "unavailable"} { // A rate needs a series before its first increase.
		m.requests.WithLabelValues(operationPayment, accounting.Balance, outcome)
	}
	return m
}

func (m *metrics) handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{})
}

func outcomeOf(status int) string {
	switch {
	case status == http.StatusAccepted:
		return "pending"
	case status == http.StatusConflict, status == http.StatusUnprocessableEntity:
		return "refused"
	case status == http.StatusTooManyRequests:
		return "limited"
	case status >= http.StatusInternalServerError:
		return "unavailable"
	case status >= http.StatusBadRequest:
		return "invalid"
	}
	return "succeeded"
}

// observe counts the requests of one route.
func (m *metrics) observe(operation string, methodOf func(*http.Request) string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		began, method, response := time.Now(), methodOf(r), &statusRecorder{ResponseWriter: w, status: http.StatusOK}
		next.ServeHTTP(response, r)
		m.requests.WithLabelValues(operation, method, outcomeOf(response.status)).Inc()
		m.latency.WithLabelValues(operation, method).Observe(time.Since(began).Seconds())
	})
}

func (m *metrics) noteBooked(batch []messages.Message) {
	for _, message := range batch {
		m.booked.WithLabelValues(message.Type, string(message.Method)).Inc()
	}
}

func (m *metrics) noteJob(name string, err error) {
	m.jobFailing.WithLabelValues(name).Set(oneIf(err != nil))
}

func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}

func alwaysBalance(*http.Request) string { return accounting.Balance }

// methodOfPayment reads the start of the body, and leaves all of it for the handler, which also reports a failure to read it.
func methodOfPayment(r *http.Request) string {
	var read bytes.Buffer
	var in struct{ Method channel.Kind }
	err := json.NewDecoder(io.TeeReader(io.LimitReader(r.Body, maxMerchantBody), &read)).Decode(&in)
	r.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(&read, r.Body), r.Body}
	if err != nil || !slices.Contains([]channel.Kind{channel.Card, channel.WeChat, channel.Alipay}, in.Method) {
		return anyChannel
	}
	return string(in.Method)
}

func methodOfRefund(r *http.Request) string {
	if gateway.PaymentAccount(r.PathValue("id")) == "" {
		return accounting.Balance
	}
	return anyChannel
}

type statusRecorder struct {
	http.ResponseWriter
	status int
}

func (s *statusRecorder) WriteHeader(status int) {
	s.status = status
	s.ResponseWriter.WriteHeader(status)
}

// Unwrap is for http.ResponseController.
func (s *statusRecorder) Unwrap() http.ResponseWriter { return s.ResponseWriter }
