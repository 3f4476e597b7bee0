package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/coordinator/bench/stats"
)

// transfer moves one minor unit, in the payer's slot.
func transfer(from, to string) client.Tx {
	branch := func(op, account string) client.Branch {
		url := "lockstep://wallet/wallet/" + op
		return client.Branch{ID: op, Account: account, Try: url + "/try", Confirm: url + "/confirm", Cancel: url + "/cancel", Payload: fmt.Appendf(nil, `{"account":%q,"amount":1}`, account)}
	}
	return client.Tx{Gid: fmt.Sprintf("{%s}%016x", from, rand.Uint64()), Branches: []client.Branch{branch("pay", from), branch("receive", to)}}
}

// pay repeats a transaction until it is decided and posted. It reports whether it committed.
func pay(ctx context.Context, c *client.Client, tx client.Tx) (bool, error) {
	for {
		state, err := c.Execute(ctx, tx, client.Settled)
		if err == nil || !client.Retryable(err) || sleep(ctx, 50*time.Millisecond) != nil {
			return state.Committed(), err
		}
	}
}

// load is a set of clients in each region. They pay between random accounts of their region, through both of its coordinators.
type load struct {
	limit *rate.Limiter
	// held pauses the clients.
	held               atomic.Bool
	committed, aborted atomic.Int64
	stop               func() error

	mu        sync.Mutex
	latencies []time.Duration
}

// startLoad divides the clients among the regions. perSecond limits them all together.
func (e *environment) startLoad(ctx context.Context, clients int, perSecond rate.Limit) *load {
	l := &load{limit: rate.NewLimiter(perSecond, clients)}
	running, cancel := context.WithCancel(ctx)
	failures := make([]error, clients)
	var wg sync.WaitGroup
	for i := range clients {
		region := i % len(e.regions)
		accounts, c := e.accounts[region], e.clients[region][i/len(e.regions)%2]
		wg.Go(func() {
			for failures[i] == nil && l.limit.Wait(running) == nil {
				if l.held.Load() {
					time.Sleep(20 * time.Millisecond)
					continue
				}
				from := rand.IntN(len(accounts))
				failures[i] = l.one(ctx, c, transfer(accounts[from], accounts[(from+1+rand.IntN(len(accounts)-1))%len(accounts)]))
			}
		})
	}
	l.stop = func() error { cancel(); wg.Wait(); return errors.Join(failures...) }
	return l
}

func (l *load) one(ctx context.Context, c *client.Client, tx client.Tx) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	began := time.Now()
	committed, err := pay(ctx, c, tx)
	if !committed {
		l.aborted.Add(1)
		return err
	}
	l.committed.Add(1)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.latencies = append(l.latencies, time.Since(began))
	return nil
}

// window is the load during one measurement.
type window struct {
	latencies []time.Duration
	took      time.Duration
}

func (w window) perSecond() float64 { return float64(len(w.latencies)) / w.took.Seconds() }

func (w window) String() string {
	return fmt.Sprintf("%.0f payments/s for %.0f s, p50 %d ms, p99 %d ms", w.perSecond(), w.took.Seconds(),
		stats.Percentile(w.latencies, 50).Milliseconds(), stats.Percentile(w.latencies, 99).Milliseconds())
}

// during returns the payments that ended while f ran.
func (l *load) during(f func() error) (window, error) {
	take := func() (all []time.Duration) {
		l.mu.Lock()
		defer l.mu.Unlock()
		all, l.latencies = l.latencies, nil
		return all
	}
	take()
	began := time.Now()
	err := f()
	return window{take(), time.Since(began)}, err
}

// finish stops the load and checks the ledgers against it.
func (e *environment) finish(ctx context.Context, l *load) error {
	if err := l.stop(); err != nil {
		return err
	}
	if err := e.verify(ctx, l.committed.Load()); err != nil {
		return err
	}
	fmt.Printf("checked: every ledger has the %d committed payments; %d were aborted\n\n", l.committed.Load(), l.aborted.Load())
	return nil
}
