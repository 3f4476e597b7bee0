// Package bench has the load generator and the meters of bench-regions-payments. The chaos scenarios share its HTTP client.
package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/lockstep-tx/lockstep/coordinator/bench/stats"
	"github.com/lockstep-tx/lockstep/region/delay"
)

// OperationLimit bounds one operation with all of its retries.
const OperationLimit = 5 * time.Minute

// Operation runs one transaction for a numbered client until it is decided.
type Operation func(ctx context.Context, client int) (committed bool, err error)

// Load is a closed loop: each client starts an operation when its previous one has ended.
type Load struct {

	// Held pauses the clients.
	Held               atomic.Bool
	Committed, Aborted atomic.Int64

	cancel  context.CancelFunc
	clients sync.WaitGroup

	mu        sync.Mutex
	latencies []time.Duration
	failure   error
}

// StartLoad starts the clients. perSecond limits them all together. The first error stops them all, and Stop returns it.
func StartLoad(ctx context.Context, clients int, perSecond rate.Limit, op Operation) *Load {
	running, cancel := context.WithCancel(ctx)
	l, limit := &Load{cancel: cancel}, rate.NewLimiter(perSecond, clients)
	limit.AllowN(time.Now(), clients) // Start without a burst.
	for client := range clients {
		l.clients.Go(func() {
			for limit.Wait(running) == nil {
				if l.Held.Load() {
					time.Sleep(20 * time.Millisecond)
				} else {
					l.run(ctx, client, op)
				}
			}
		})
	}
	return l
}

func (l *Load) run(ctx context.Context, client int, op Operation) {
	ctx, cancel := context.WithTimeout(ctx, OperationLimit)
	defer cancel()
	began := time.Now()
	committed, err := op(ctx, client)
	took := time.Since(began)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case err != nil:
		if l.failure == nil {
			l.failure = err
		}
		l.cancel()
	case committed:
		l.Committed.Add(1)
		l.latencies = append(l.latencies, took)
	default:
		l.Aborted.Add(1)
	}
}

// Stop waits for the operations in flight.
func (l *Load) Stop() error {
	l.cancel()
	l.clients.Wait()
	return l.failure
}

func (l *Load) take() (latencies []time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	latencies, l.latencies = l.latencies, nil
	return latencies
}

// During returns the operations that committed while f ran.
func (l *Load) During(f func() error) (Window, error) {
	l.take()
	began := time.Now()
	err := f()
	return Window{l.take(), time.Since(began)}, err
}

// Workload is a kind of transaction, with a record of its commits.
type Workload struct {
	Operation Operation
	// Replicated returns once every region has every commit.
	Replicated func(context.Context) error
}

// Run starts operations for d. Its clock stops when every region has all of them.
func (w Workload) Run(ctx context.Context, clients int, d time.Duration) (Window, error) {
	return w.RunWhile(ctx, clients, func(*Load) error { return Sleep(ctx, d) })
}

// RunWhile is Run for as long as f runs.
func (w Workload) RunWhile(ctx context.Context, clients int, f func(*Load) error) (Window, error) {
	began := time.Now()
	l := StartLoad(ctx, clients, rate.Inf, w.Operation)
	if err := errors.Join(f(l), l.Stop()); err != nil {
		return Window{}, err
	}
	if l.Committed.Load() == 0 {
		return Window{}, fmt.Errorf("no transaction committed; %d aborted", l.Aborted.Load())
	}
	err := w.Replicated(ctx)
	return Window{l.take(), time.Since(began)}, err
}

// Window has the commits of one measurement.
type Window struct {
	Latencies []time.Duration
	Took      time.Duration
}

// Count returns the number of commits.
func (w Window) Count() float64 { return float64(len(w.Latencies)) }

// PerSecond returns the rate of commits.
func (w Window) PerSecond() float64 { return w.Count() / w.Took.Seconds() }

// Milliseconds returns a percentile of the latencies.
func (w Window) Milliseconds(percent int) float64 {
	return 1000 * stats.Percentile(w.Latencies, percent).Seconds()
}

// Add returns both windows as one.
func (w Window) Add(other Window) Window {
	return Window{append(w.Latencies[:len(w.Latencies):len(w.Latencies)], other.Latencies...), w.Took + other.Took}
}

func (w Window) String() string {
	return fmt.Sprintf("%.1f/s (%.0f in %.1f s), p50 %.1f ms, p99 %.1f ms", w.PerSecond(), w.Count(), w.Took.Seconds(), w.Milliseconds(50), w.Milliseconds(99))
}

// Sleep waits for d, or returns the context's error.
func Sleep(ctx context.Context, d time.Duration) error {
	if !delay.Wait(ctx, d) {
		return ctx.Err()
	}
	return nil
}

// Await repeats check until it succeeds, and returns its last error if that takes longer than OperationLimit.
func Await(ctx context.Context, pause time.Duration, check func() error) error {
	ctx, cancel := context.WithTimeout(ctx, OperationLimit)
	defer cancel()
	for {
		if err := check(); err == nil || Sleep(ctx, pause) != nil {
			return err
		}
	}
}
