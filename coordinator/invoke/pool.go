package invoke

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"
)

// timeoutsBeforeRenewal is the number of consecutive timeouts after which connections are presumed dead.
const timeoutsBeforeRenewal = 2

// pool keeps one client for each server. It replaces a client that is old or keeps timing out, and closes it after its last call.
type pool[K comparable, C any] struct {
	open   func(K) (C, error)
	close  func(C)
	maxAge time.Duration

	mu      sync.Mutex
	current map[K]*pooled[C]
}

type pooled[C any] struct {
	client   C
	expiry   *time.Timer
	users    int // The pool itself counts as one.
	timeouts int
}

// use runs one call, which ctx limits.
func (p *pool[K, C]) use(ctx context.Context, key K, call func(C) error) (err error) {
	entry, err := p.acquire(key)
	if err != nil {
		return err
	}
	defer p.release(entry)
	err = call(entry.client)
	deadline, limited := ctx.Deadline()
	p.mu.Lock()
	if entry.timeouts++; err == nil || !limited || time.Now().Before(deadline) {
		entry.timeouts = 0
	}
	dead := entry.timeouts >= timeoutsBeforeRenewal
	p.mu.Unlock()
	if dead {
		p.retire(key, entry)
	}
	return err
}

func (p *pool[K, C]) acquire(key K) (*pooled[C], error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	entry := p.current[key]
	if entry == nil {
		client, err := p.open(key)
		if err != nil {
			return nil, err
		}
		if p.current == nil {
			p.current = map[K]*pooled[C]{}
		}
		entry = &pooled[C]{client: client, users: 1}
		entry.expiry = time.AfterFunc(p.maxAge, func() { p.retire(key, entry) })
		p.current[key] = entry
	}
	entry.users++
	return entry, nil
}

func (p *pool[K, C]) release(entry *pooled[C]) {
	p.mu.Lock()
	entry.users--
	unused := entry.users == 0
	p.mu.Unlock()
	if unused {
		p.close(entry.client)
	}
}

func (p *pool[K, C]) retire(key K, entry *pooled[C]) {
	p.mu.Lock()
	listed := p.current[key] == entry
	if listed {
		delete(p.current, key)
		entry.expiry.Stop()
	}
	p.mu.Unlock()
	if listed {
		p.release(entry)
	}
}

func (p *pool[K, C]) retireAll() {
	p.mu.Lock()
	all := maps.Clone(p.current)
	p.mu.Unlock()
	for key, entry := range all {
		p.retire(key, entry)
	}
}

// unreachableError is the failure of a call that never had a connection.
type unreachableError struct{ error }

func (e unreachableError) Unwrap() error { return e.error }

func isUnreachable(err error) bool { return errors.As(err, new(unreachableError)) }
