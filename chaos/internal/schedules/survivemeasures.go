package schedules

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/metrictext"
	"github.com/lockstep-tx/lockstep/chaos/internal/oracle"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file takes the figures of a survive scenario for the benchmark.

// Measures are the figures of a survive scenario. A duration is the longest of its kind, or 0 if there was none.
type Measures struct {
	// Resumptions has the oracle.Resumption after each fault. If a fault must stop all payments, it starts when the failed processes run again.
	// It, Limits, Idle and Load require Schedule.Rate.
	Resumptions []time.Duration
	// Limits has each route's p99 without a fault plus a second, and Idle the share of the machine's CPU that was idle then.
	Limits map[string]time.Duration
	Idle   float64
	// Takeover is the time from a region's loss until the current regions had loaded all slots. It requires Schedule.Rate.
	Takeover time.Duration
	// Rejoin is the time from a region's return until every region was current.
	Rejoin time.Duration
	// Move is the time that a drain or a failback took for all of a region's slots.
	Move time.Duration
	// Lag is the time from the answer to a payment until every region had posted it, while Kafka was down.
	Lag   time.Duration
	Load  LoadMeasures
	Sagas SagaMeasures
}

const (
	baselineFor = 20 * time.Second
	// calmFor is how long the load is watched after a failover, and longestResumption how long for a service that has not resumed.
	calmFor           = 12 * time.Second
	longestResumption = 2 * time.Minute
)

func (u *unattended) measureBaseline(ctx context.Context) error {
	from := u.service.now()
	idleBefore, totalBefore, err := cpuTimes()
	if err != nil {
		return err
	}
	if err := bench.Sleep(ctx, baselineFor); err != nil {
		return err
	}
	idle, total, err := cpuTimes()
	_, requests := u.service.read()
	m := &u.outcome.Measures
	m.Limits, m.Idle = oracle.Limits(requests, from, u.service.now()), (idle-idleBefore)/(total-totalBefore)
	for _, kind := range openRoutes {
		if m.Limits[kind.name] == 0 {
			return fmt.Errorf("no %s was answered without a fault; change the rate", kind.name)
		}
	}
	return err
}

// measureFailover is measureResumption for a fault that has just begun or ended.
func (u *unattended) measureFailover(ctx context.Context, since time.Time) error {
	roster, err := u.awaitArbiter(ctx, takesAllSlots, proc.Survival.ServesAllSlots)
	if err != nil {
		return err
	}
	if err := u.await(ctx, "the coordinators load all slots", func() error { return u.requireLoaded(ctx, roster) }); err != nil {
		return err
	}
	u.outcome.Measures.Takeover = max(u.outcome.Measures.Takeover, time.Since(since))
	if err := bench.Sleep(ctx, calmFor); err != nil {
		return err
	}
	return u.measureResumption(ctx, since)
}

// requireLoaded fails until the current regions have loaded the transactions of all slots. The arbiter assigns a slot before that.
func (u *unattended) requireLoaded(ctx context.Context, roster proc.Survival) error {
	loaded := 0.0
	for i, region := range u.d.All() {
		if !roster.IsCurrent(region.Name) {
			continue
		}
		_, text, err := u.roundTrip(ctx, u.adminURL(i, "/metrics"), nil, nil)
		if err != nil {
			return err
		}
		metrics, err := metrictext.Sums(bytes.NewReader(text))
		if err != nil {
			return fmt.Errorf("read the metrics of %s: %w", region.Name, err)
		}
		loaded += metrics["lockstep_slots_held"]
	}
	return need(loaded >= slot.Count, "%.0f slots are loaded", loaded)
}

// measureResumption waits until the load shows that service has resumed, or for longestResumption.
func (u *unattended) measureResumption(ctx context.Context, since time.Time) error {
	m := &u.outcome.Measures
	for {
		_, requests := u.service.read()
		took := oracle.Resumption(requests, m.Limits, since.Sub(u.service.began), u.service.now())
		if took != oracle.Forever || time.Since(since) > longestResumption {
			m.Resumptions = append(m.Resumptions, took)
			return nil
		}
		if err := bench.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// measureFailback times the return of the slots of the region that was out, unless a relapse delays it.
func (u *unattended) measureFailback(ctx context.Context) error {
	s, err := u.awaitArbiter(ctx, "the failback begins", func(s proc.Survival) bool { return s.Active[u.out] > 0 || s.IsSettled() })
	if err != nil || s.Active[u.out] == 0 {
		return err
	}
	began := time.Now()
	_, err = u.awaitArbiter(ctx, "the failback ends", func(s proc.Survival) bool { return s.Active[u.out] >= u.initialSlots(u.out) })
	u.outcome.Measures.Move = max(u.outcome.Measures.Move, time.Since(began))
	return err
}
