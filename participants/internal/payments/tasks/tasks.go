// Package tasks runs the work on documents, and limits how much of it runs in the background.
package tasks

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	// MaxPerLane limits the background work of each lane. Tasks that requests start count towards it, but are never refused.
	MaxPerLane = 64
	// Timeout ends a task. An interrupted task is safe: another process continues it.
	Timeout = 2 * time.Minute
)

// Pool has the documents that this process is working on. It is safe for concurrent use.
type Pool struct {
	laneOf func(account string) string
	log    *slog.Logger

	mu      sync.Mutex
	running map[string]int // by account
	lanes   map[string]int // running tasks by lane
	all     sync.WaitGroup
}

// NewPool takes the function that groups accounts into lanes. A full lane delays no other.
func NewPool(laneOf func(account string) string, log *slog.Logger) *Pool {
	return &Pool{laneOf: laneOf, log: log, running: map[string]int{}, lanes: map[string]int{}}
}

// Start runs f even after ctx ends, so that a client that disconnects does not cut off a channel call.
func (p *Pool) Start(ctx context.Context, account string, f func(context.Context) error) (done <-chan struct{}) {
	ended := make(chan struct{})
	p.count(account, 1)
	p.all.Go(func() {
		defer close(ended)
		defer p.count(account, -1)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), Timeout)
		defer cancel()
		if err := f(ctx); err != nil {
			p.log.Warn("a step did not complete; it will be retried", "account", account, "err", err)
		}
	})
	return ended
}

func (p *Pool) count(account string, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lanes[p.laneOf(account)] += n
	if p.running[account] += n; p.running[account] == 0 {
		delete(p.running, account)
	}
}

// Admits reports whether background work on an account may start.
func (p *Pool) Admits(account string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.running[account] == 0 && p.lanes[p.laneOf(account)] < MaxPerLane
}

// Wait returns when the running tasks have ended, or when ctx does.
func (p *Pool) Wait(ctx context.Context) {
	done := make(chan struct{})
	go func() { p.all.Wait(); close(done) }()
	select {
	case <-done:
	case <-ctx.Done():
	}
}
