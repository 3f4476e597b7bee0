// Package tasks runs a coordinator's background tasks, and records when each last completed a round.
package tasks

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"
)

// Task is one piece of background work.
type Task struct {
	Name string
	// Run works until its context ends, and passes that context to RoundEnded. An error stops the coordinator.
	Run func(context.Context) error
	// HasNoRounds marks a task that runs once or on demand. It has no last success.
	HasNoRounds bool
}

// Loop adapts a function that cannot fail to Task.Run.
func Loop(run func(context.Context)) func(context.Context) error {
	return func(ctx context.Context) error { run(ctx); return nil }
}

type successKey struct{}

// RoundEnded records a success of the task that ctx belongs to, unless the round failed or was interrupted.
func RoundEnded(ctx context.Context, err error) {
	success, isTask := ctx.Value(successKey{}).(*atomic.Int64)
	if isTask && err == nil && ctx.Err() == nil {
		success.Store(time.Now().UnixMilli())
	}
}

// Runner starts tasks. Its zero value is ready, and it is safe for concurrent use.
type Runner struct {
	mu        sync.Mutex
	successes map[string]*atomic.Int64
}

// Start runs each task in g. A task whose metric cannot be registered fails instead.
func (r *Runner) Start(ctx context.Context, g *errgroup.Group, metrics prometheus.Registerer, table []Task) {
	for _, task := range table {
		success := new(atomic.Int64)
		if !task.HasNoRounds {
			if err := r.export(metrics, task.Name, success); err != nil {
				g.Go(func() error { return fmt.Errorf("start the task %s: %w", task.Name, err) })
				continue
			}
		}
		g.Go(func() error { return task.Run(context.WithValue(ctx, successKey{}, success)) })
	}
}

func (r *Runner) export(metrics prometheus.Registerer, name string, success *atomic.Int64) error {
	options := prometheus.GaugeOpts{Name: "lockstep_task_last_success_timestamp_seconds", ConstLabels: prometheus.Labels{"task": name},
		Help: "When a background task last completed a round without an error; 0 if it has not."}
	if err := metrics.Register(prometheus.NewGaugeFunc(options, func() float64 { return float64(success.Load()) / 1000 })); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.successes == nil {
		r.successes = map[string]*atomic.Int64{}
	}
	r.successes[name] = success
	return nil
}

// LastSuccessMillis returns each task's last success in Unix milliseconds, or 0 if it has had none.
func (r *Runner) LastSuccessMillis() map[string]int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	millis := make(map[string]int64, len(r.successes))
	for name, success := range r.successes {
		millis[name] = success.Load()
	}
	return millis
}
