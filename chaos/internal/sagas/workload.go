// Package sagas sends sagas and messages through DTM's protocol, serves their participant, and compares its state with the answers.
package sagas

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	// clients is the number of transactions that are parked, finished or queried at once.
	clients = 512
	// flowingMax bounds the transactions of Offer that are in progress.
	flowingMax = 24
)

// Config has the settings of a Workload.
type Config struct {
	HTTP bench.HTTP
	// HangAfter bounds the wait for each single transaction.
	HangAfter time.Duration
	// MayForget means that the coordinators' retention is shorter than the run.
	MayForget bool
}

// Workload is the clients and their participant.
type Workload struct {
	Config
	server *httptest.Server

	mu    sync.Mutex
	all   []*transaction
	byGid map[string]*transaction
	// strays describes the calls that belong to no transaction.
	strays []string
}

// Start starts the participant on loopback.
func Start(c Config) *Workload {
	w := &Workload{Config: c, byGid: map[string]*transaction{}}
	w.server = httptest.NewServer(http.HandlerFunc(w.serve))
	return w
}

// Close stops the participant.
func (w *Workload) Close() { w.server.Close() }

// Slots selects some slots. It must select at least one where it chooses gids.
type Slots func(slot int) bool

func anySlot(int) bool { return true }

func (w *Workload) add(k *kind, in Slots) *transaction {
	w.mu.Lock()
	defer w.mu.Unlock()
	for n := 0; ; n++ {
		if gid := fmt.Sprint("saga", len(w.all), "x", n); in(slot.Of(gid)) {
			t := &transaction{kind: k, gid: gid}
			w.all, w.byGid[gid] = append(w.all, t), t
			return t
		}
	}
}

func (w *Workload) find(gid string) *transaction {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.byGid[gid]
}

func (w *Workload) noteStray(text string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.strays = append(w.strays, text)
}

func (w *Workload) transactions() []*transaction {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.all)
}

func (w *Workload) where(condition func(*transaction) bool) []*transaction {
	return slices.DeleteFunc(w.transactions(), func(t *transaction) bool { return !t.is(condition) })
}

// Offer starts each kind of transaction in turn until ctx ends. Each attempt goes to the next coordinator, even to a failed one.
// Finish completes the transactions that it leaves.
func (w *Workload) Offer(ctx context.Context, coordinators []string) {
	var running sync.WaitGroup
	defer running.Wait()
	room := make(chan struct{}, flowingMax)
	for n := 0; bench.Sleep(ctx, pause) == nil; n++ {
		select {
		case room <- struct{}{}:
		case <-ctx.Done():
			return
		}
		t := w.add(&flowingKinds[n%len(flowingKinds)], anySlot)
		running.Go(func() {
			defer func() { <-room }()
			for turn := n / len(flowingKinds); w.advance(ctx, t, coordinators[turn%len(coordinators)]) != nil; turn++ {
				if bench.Sleep(ctx, 2*pause) != nil {
					return
				}
			}
		})
	}
}

// Finish releases the waiting steps, and waits until a coordinator reports every transaction as finished. Offer must have returned.
func (w *Workload) Finish(ctx context.Context, coordinator string) error {
	w.Release()
	return w.repeatEach(ctx, w.where(func(t *transaction) bool { return !t.isOver() }), func(ctx context.Context, t *transaction) error {
		return w.advance(ctx, t, coordinator)
	})
}

// AskAgain gets a coordinator's final answer about every finished transaction.
func (w *Workload) AskAgain(ctx context.Context, coordinator string) error {
	return w.repeatEach(ctx, w.where(func(t *transaction) bool { return t.hasFinished }), func(ctx context.Context, t *transaction) error {
		return w.query(ctx, t, coordinator)
	})
}

func (w *Workload) repeatEach(ctx context.Context, list []*transaction, attempt func(context.Context, *transaction) error) error {
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(clients)
	for _, t := range list {
		if groupCtx.Err() != nil {
			break
		}
		group.Go(func() error { return w.repeat(groupCtx, t, func() error { return attempt(groupCtx, t) }) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}
