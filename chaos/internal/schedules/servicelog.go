package schedules

import (
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/oracle"
)

// serviceLog records a scenario's faults and the load's requests for the oracle.
type serviceLog struct {
	began time.Time

	mu       sync.Mutex
	faults   []oracle.Fault
	requests []oracle.Request
}

func (l *serviceLog) now() time.Duration { return time.Since(l.began) }

// noteFaults records faults that begin now. They are permanent unless end is called.
func (l *serviceLog) noteFaults(faults ...oracle.Fault) (end func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	first, now := len(l.faults), l.now()
	for _, f := range faults {
		f.From, f.Until = now, oracle.Forever
		l.faults = append(l.faults, f)
	}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		now := l.now()
		for i := range faults {
			l.faults[first+i].Until = now
		}
	}
}

// noteRequest records a request that is sent now. Call end at its final answer, or when the load stops repeating it.
func (l *serviceLog) noteRequest(route string) (end func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	i := len(l.requests)
	l.requests = append(l.requests, oracle.Request{Route: route, Sent: l.now(), Answered: oracle.Forever})
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.requests[i].Answered = l.now()
	}
}

// noteSkipped records a request that the load had no room for. It counts as late, but does not wait.
func (l *serviceLog) noteSkipped(route string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	l.requests = append(l.requests, oracle.Request{Route: route, Sent: now, Answered: now + timelyLimit + 1})
}

func (l *serviceLog) read() ([]oracle.Fault, []oracle.Request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.faults), slices.Clone(l.requests)
}
