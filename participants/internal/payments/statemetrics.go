package payments

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// This file reads the service's state for each scrape. Every process of a region reports the same, so take the maximum.

// scrapeTimeout is below Prometheus's default, so that the other metrics arrive although the database does not answer.
const scrapeTimeout = 5 * time.Second

func gauge(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(name, help, labels, nil)
}

var (
	stateUnknown    = gauge("lockstep_payment_state_unknown", "1 if a part of the state could not be read. Its metrics are then missing.", "part")
	unbookedEntries = gauge("lockstep_payment_unbooked_entries", "Payments and refunds that are in no book yet.")
	unbookedAge     = gauge("lockstep_payment_unbooked_age_seconds", "Age of the oldest of them.")
	unbookedAmount  = gauge("lockstep_payment_unbooked_amount", "Their sum in minor units.", "operation", "currency")
	undelivered     = gauge("lockstep_payment_undelivered_messages", "Messages and notifications that are new, retrying or abandoned.", "state")
	channelUp       = gauge("lockstep_payment_channel_up", "0 while this process's circuit breaker for a channel is not closed.", "channel")
	channelSuccess  = gauge("lockstep_payment_channel_success_ratio", "Share of this process's calls in the last minute that a channel has answered.", "channel")
	daysOverdue     = gauge("lockstep_payment_overdue_cycles", "Business days that are over and have not ended.")
	openCases       = gauge("lockstep_payment_open_cases", "Reconciliation cases that wait for an operator.")
)

// stateCollector implements prometheus.Collector.
type stateCollector struct{ s *Service }

// Describe sends nothing, which leaves the collector unchecked. Describing by a scrape would read the database at the start.
func (stateCollector) Describe(chan<- *prometheus.Desc) {}

type setGauge func(metric *prometheus.Desc, value float64, labels ...string)

// Collect implements prometheus.Collector.
func (c stateCollector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeTimeout)
	defer cancel()
	set := func(metric *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(metric, prometheus.GaugeValue, value, labels...)
	}
	untrusted := c.s.checkStores(ctx) // An outdated database would report an empty backlog.
	for part, read := range map[string]func(context.Context, setGauge) error{"books": c.books, "messages": c.messages, "channels": c.channels, "day_end": c.dayEnd} {
		err := untrusted
		if err == nil {
			err = read(ctx, set)
		}
		if err != nil {
			c.s.Log.Warn("metrics could not be read", "part", part, "err", err)
		}
		set(stateUnknown, oneIf(err != nil), part)
	}
}

func (c stateCollector) books(ctx context.Context, set setGauge) error {
	backlog, err := c.s.books.Backlog(ctx)
	if err != nil {
		return err
	}
	var age time.Duration
	if backlog.Entries > 0 {
		age = max(0, c.s.store.Now().Sub(time.UnixMilli(backlog.OldestMS)))
	}
	set(unbookedEntries, float64(backlog.Entries))
	set(unbookedAge, age.Seconds())
	for operation, amounts := range map[string]map[string]int64{operationPayment: backlog.Payments, operationRefund: backlog.Refunds} {
		for currency, amount := range amounts {
			set(unbookedAmount, float64(amount), operation, currency)
		}
	}
	return nil
}

func (c stateCollector) messages(ctx context.Context, set setGauge) error {
	left, err := c.s.messages.Undelivered(ctx)
	if err != nil {
		return err
	}
	set(undelivered, float64(left.New), "new")
	set(undelivered, float64(left.Retrying), "retrying")
	set(undelivered, float64(left.Abandoned), "abandoned")
	return nil
}

func (c stateCollector) channels(ctx context.Context, set setGauge) error {
	all, err := c.s.gateway.ChannelHealth(ctx)
	for name, health := range all {
		set(channelUp, oneIf(health.Closed()), name)
		set(channelSuccess, health.SuccessRate, name)
	}
	return err
}

func (c stateCollector) dayEnd(ctx context.Context, set setGauge) error {
	progress, err := c.s.dayEnd.Progress(ctx)
	if err != nil {
		return err
	}
	set(daysOverdue, float64(progress.DaysOverdue))
	set(openCases, float64(progress.OpenCases))
	return nil
}
