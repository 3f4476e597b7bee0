package batching

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"
)

// MaxKeys is the most keys in a merged request.
const MaxKeys = 256

// patience is the default of Merger.Patience.
const patience = 25 * time.Millisecond

// Merger sends concurrent reads in one request. The first read leaves at once, and those that arrive meanwhile form the next
// request. A read never joins a request that has left, so it sees every change that was complete when it began.
type Merger[V any] struct {
	// Fetch reads sorted, distinct keys.
	Fetch func(ctx context.Context, keys []string) (map[string]V, error)
	// Timeout bounds one Fetch.
	Timeout time.Duration
	// Patience is how long an unanswered request holds back the next one. The default is 25 ms.
	Patience time.Duration
	// Interval returns the least time between two requests that are not full. It may be nil.
	Interval func() time.Duration

	mu      sync.Mutex
	waiting []*request[V]
	sending bool
}

// request is one call of Fetch. found and err are set when done is closed.
type request[V any] struct {
	keys  []string
	reads int
	done  chan struct{}
	found map[string]V
	err   error
}

// Read returns the values of some keys, and possibly of others. The caller must not change the result.
// shared means that the request had other reads too, so a failure may be due to their keys.
func (m *Merger[V]) Read(ctx context.Context, keys []string) (found map[string]V, shared bool, err error) {
	r := m.join(keys)
	select {
	case <-r.done:
		return r.found, r.reads > 1, r.err
	case <-ctx.Done():
		return nil, false, ctx.Err()
	}
}

func (m *Merger[V]) join(keys []string) *request[V] {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := len(m.waiting); n == 0 || len(m.waiting[n-1].keys)+len(keys) > MaxKeys {
		m.waiting = append(m.waiting, &request[V]{done: make(chan struct{})})
	}
	r := m.waiting[len(m.waiting)-1]
	r.keys = append(r.keys, keys...)
	r.reads++
	if !m.sending {
		m.sending = true
		go m.send()
	}
	return r
}

// send runs until no read waits.
func (m *Merger[V]) send() {
	for {
		m.mu.Lock()
		requests := m.waiting
		m.waiting = nil
		m.sending = len(requests) > 0
		m.mu.Unlock()
		if len(requests) == 0 {
			return
		}

		sent := time.Now()
		for _, r := range requests {
			go m.fetch(r)
		}
		select {
		case <-requests[len(requests)-1].done:
		case <-time.After(cmp.Or(m.Patience, patience)):
		}
		if m.Interval != nil && len(requests) == 1 {
			time.Sleep(m.Interval() - time.Since(sent))
		}
	}
}

func (m *Merger[V]) fetch(r *request[V]) {
	defer close(r.done)
	ctx, cancel := context.WithTimeout(context.Background(), m.Timeout)
	defer cancel()
	slices.Sort(r.keys)
	r.found, r.err = m.Fetch(ctx, slices.Compact(r.keys))
}
