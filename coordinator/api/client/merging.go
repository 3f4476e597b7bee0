package client

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/region/batching"
)

const (
	// mergedReadTimeout bounds a shared request. After it, each read is sent alone, so that a region that hangs
	// delays the readers of other regions' accounts only this long.
	mergedReadTimeout = 500 * time.Millisecond
	// separateFor is how long reads stay separate after a shared request has failed.
	separateFor = 2 * time.Second
)

// Merging is a Client for a service that reads a participant's accounts before each transaction.
// While many transactions are in progress, its reads share requests, and each may wait up to 100 ms for others.
// A shared request carries no value of its callers' contexts, such as metadata.
type Merging struct {
	*Client
	participant string
	// mergers are by ReadRequest.Provisional.
	mergers   map[bool]*batching.Merger[*AccountValue]
	pacer     batching.Pacer
	executing atomic.Int64
	// separateUntil is when reads may be merged again, in Unix milliseconds.
	separateUntil atomic.Int64
}

// MergeReads returns a client that merges the reads of one participant. It uses c's connection.
func (c *Client) MergeReads(participant string) *Merging {
	m := &Merging{Client: c, participant: participant, mergers: map[bool]*batching.Merger[*AccountValue]{}}
	for _, provisional := range []bool{false, true} {
		fetch := func(ctx context.Context, accounts []string) (map[string]*AccountValue, error) {
			return m.fetch(ctx, accounts, provisional)
		}
		m.mergers[provisional] = &batching.Merger[*AccountValue]{Fetch: fetch, Timeout: mergedReadTimeout, Interval: m.interval}
	}
	return m
}

// Execute is Client.Execute. Its latency sets how long reads may wait.
func (m *Merging) Execute(ctx context.Context, t Tx, until Until) (State, error) {
	m.executing.Add(1)
	defer m.executing.Add(-1)
	began := time.Now()
	state, err := m.Client.Execute(ctx, t, until)
	m.pacer.Observe(time.Since(began))
	return state, err
}

// Read is Client.Read. The caller must not change the values.
func (m *Merging) Read(ctx context.Context, request *ReadRequest) ([]*AccountValue, error) {
	mergeable := request.GetParticipant() == m.participant && !request.GetEveryRegion()
	if !mergeable || m.interval() == 0 || time.Now().UnixMilli() < m.separateUntil.Load() {
		return m.Client.Read(ctx, request)
	}
	found, _, err := m.mergers[request.GetProvisional()].Read(ctx, request.GetAccounts())
	values := make([]*AccountValue, len(request.GetAccounts()))
	for i, account := range request.GetAccounts() {
		values[i] = found[account]
	}
	if err == nil && !slices.ContainsFunc(values, func(v *AccountValue) bool { return v == nil || v.GetError() != "" }) {
		return values, nil
	}
	// The cause may be another caller's account. A read of its own gives this caller its own result.
	if ctx.Err() == nil {
		m.separateUntil.Store(time.Now().Add(separateFor).UnixMilli())
	}
	return m.Client.Read(ctx, request)
}

func (m *Merging) interval() time.Duration { return m.pacer.Interval(int(m.executing.Load())) }

func (m *Merging) fetch(ctx context.Context, accounts []string, provisional bool) (map[string]*AccountValue, error) {
	values, err := m.Client.Read(ctx, &ReadRequest{Participant: m.participant, Accounts: accounts, Provisional: provisional})
	found := make(map[string]*AccountValue, len(values))
	for _, value := range values {
		found[value.GetAccount()] = value
	}
	return found, err
}
