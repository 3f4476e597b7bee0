package accountread

import (
	"context"
	"encoding/json"
	"errors"
	"net/url"
	"slices"
	"sync"
	"time"
)

// patience is how long a request to an endpoint holds back the next one. It bounds the delay that merging adds.
const patience = 25 * time.Millisecond

// merger sends concurrent reads of one endpoint in one request. The first read leaves at once, and those that arrive meanwhile
// form the next request. A read never joins a request that has left, so it sees every change that was complete when it began.
type merger struct {
	fetch func(ctx context.Context, accounts []string) (map[string]json.RawMessage, error)

	mu      sync.Mutex
	waiting []*merged
	sending bool
}

// merged is one request. found and err are set when done is closed.
type merged struct {
	accounts []string
	reads    int
	done     chan struct{}
	found    map[string]json.RawMessage
	err      error
}

// read returns the values of some accounts, and possibly of others. The caller must not change the result.
func (m *merger) read(ctx context.Context, accounts []string) (map[string]json.RawMessage, error) {
	ctx, cancel := context.WithTimeout(ctx, regionTimeout)
	defer cancel()
	request := m.join(accounts)
	select {
	case <-request.done:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if _, unreachable := errors.AsType[*url.Error](request.err); request.err != nil && !unreachable && request.reads > 1 {
		return m.fetch(ctx, accounts) // The cause may be another read's account, or the size of the merged answer.
	}
	return request.found, request.err
}

func (m *merger) join(accounts []string) *merged {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := len(m.waiting); n == 0 || len(m.waiting[n-1].accounts)+len(accounts) > maxAccounts {
		m.waiting = append(m.waiting, &merged{done: make(chan struct{})})
	}
	request := m.waiting[len(m.waiting)-1]
	request.accounts = append(request.accounts, accounts...)
	request.reads++
	if !m.sending {
		m.sending = true
		go m.send()
	}
	return request
}

// send runs until no read waits.
func (m *merger) send() {
	for {
		m.mu.Lock()
		if len(m.waiting) == 0 {
			m.sending = false
			m.mu.Unlock()
			return
		}
		request := m.waiting[0]
		m.waiting = m.waiting[1:]
		full := len(m.waiting) > 0
		m.mu.Unlock()

		go func() {
			defer close(request.done)
			ctx, cancel := context.WithTimeout(context.Background(), regionTimeout)
			defer cancel()
			slices.Sort(request.accounts)
			request.found, request.err = m.fetch(ctx, slices.Compact(request.accounts))
		}()
		if full {
			continue
		}
		select {
		case <-request.done:
		case <-time.After(patience):
		}
	}
}
