// Package health defines a deployment's components and the impact of their failure, and probes a coordinator's dependencies.
package health

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/clock"
	"github.com/lockstep-tx/lockstep/coordinator/internal/tasks"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/reconnect"
)

const (
	interval      = time.Second
	retryInterval = 200 * time.Millisecond
	timeout       = 3 * time.Second
)

// ErrStarting means that the first probe has not ended.
var ErrStarting = Starting.Errorf("its coordinator is starting, and has not checked it yet")

// Monitor tracks one dependency. It is safe for concurrent use.
type Monitor struct {
	Name  string
	Probe func(context.Context) error

	mu           sync.Mutex
	err          error
	worked       bool
	failingSince time.Time
}

// Err returns the last probe's error if the dependency has never worked, or has been failing for longer than grace.
func (m *Monitor) Err(grace time.Duration) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case !m.worked && m.err == nil:
		return ErrStarting
	case m.worked && time.Since(m.failingSince) < grace:
		return nil
	}
	return m.err
}

// FailingFor returns for how long the probes have failed.
func (m *Monitor) FailingFor() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.failingSince.IsZero() {
		return 0
	}
	return time.Since(m.failingSince)
}

// Run probes until ctx ends. It logs failures that last longer than grace, and the recovery from them.
func (m *Monitor) Run(ctx context.Context, grace time.Duration, log *slog.Logger) {
	for reported := false; ; {
		failingFor, err := m.check(ctx)
		tasks.RoundEnded(ctx, err)
		switch {
		case ctx.Err() != nil:
			return
		case failingFor > grace && !reported:
			log.Error("a dependency is failing", "dependency", m.Name, "err", err, "next", "lockstep doctor")
			reported = true
		case err == nil && reported:
			log.Info("a dependency has recovered", "dependency", m.Name)
			reported = false
		}
		pause := clock.UntilTick(interval)
		if err != nil {
			pause = retryInterval
		}
		if !delay.Wait(ctx, pause) {
			return
		}
	}
}

func (m *Monitor) check(ctx context.Context) (failingFor time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- reconnect.WithCause(ctx, m.Probe) }()
	select {
	case err = <-result:
	case <-ctx.Done(): // Some drivers ignore the deadline, for example during COMMIT.
		m.record(TimedOut.Errorf("no answer within %v", timeout))
		err = <-result
	}
	return m.record(err), err
}

func (m *Monitor) record(err error) (failingFor time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.err = err; err == nil {
		m.worked, m.failingSince = true, time.Time{}
		return 0
	}
	m.failingSince = cmp.Or(m.failingSince, time.Now())
	return time.Since(m.failingSince)
}
