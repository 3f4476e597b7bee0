package watcher

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/region/survival"
)

// pingTimeout lets a new ping replace one whose connection has died.
const pingTimeout = 2 * time.Second

// pinger keeps one ping to each other region in flight. It is safe for concurrent use.
type pinger struct {
	mu                 sync.Mutex
	pulses             map[string]survival.Pulse
	inFlight, answered map[string]bool
	// wokeAt is the time of the last tick that followed a pause of the process.
	tickedAt, wokeAt time.Time
}

func newPinger() *pinger {
	return &pinger{pulses: map[string]survival.Pulse{}, inFlight: map[string]bool{}, answered: map[string]bool{}}
}

// tick counts the answers since the last tick, and sends the next pings. It returns the regions that are about to vanish.
func (p *pinger) tick(ctx context.Context, pings *sync.WaitGroup, regions []string, ping func(context.Context, string) bool) (stopping []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isPaused() {
		p.wokeAt = time.Now()
	}
	p.tickedAt = time.Now()
	for _, region := range regions {
		pulse := p.pulses[region]
		pulse.Tick(p.answered[region])
		p.pulses[region] = pulse
		p.answered[region] = false
		if pulse.IsStopping() {
			stopping = append(stopping, region)
		}
		if !p.inFlight[region] {
			p.inFlight[region] = true
			pings.Go(func() { p.send(ctx, region, ping) })
		}
	}
	return stopping
}

func (p *pinger) send(ctx context.Context, region string, ping func(context.Context, string) bool) {
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	hasAnswered := ping(ctx, region)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inFlight[region] = false
	p.answered[region] = p.answered[region] || hasAnswered
}

func (p *pinger) read() map[string]survival.Pulse {
	p.mu.Lock()
	defer p.mu.Unlock()
	return maps.Clone(p.pulses)
}

// isPaused needs p.mu.
func (p *pinger) isPaused() bool {
	return !p.tickedAt.IsZero() && time.Since(p.tickedAt) > survival.LeastPatience
}

// WasPausedAfter reports whether the process has since been paused for long enough that another region may have put its own out.
func (w *Watcher) WasPausedAfter(at time.Time) bool {
	w.pinger.mu.Lock()
	defer w.pinger.mu.Unlock()
	return w.pinger.isPaused() || w.pinger.wokeAt.After(at)
}
