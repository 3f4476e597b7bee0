package retries

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// Keys of Outcome.Counts.
const (
	Attempts   = "attempts"
	Unanswered = "attempts without an outcome"
	paid       = "payments"
	refunded   = "refunds"
)

// tick paces the clients. They share its phase, so their calls form batches.
const tick = 400 * time.Millisecond

// route names the count of payments between accounts that started in two regions.
func route(from, to string) string { return "paid from " + from + " to " + to }

func (p *player) counted(name string) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.counts[name]
}

// more waits until each count has grown by n.
func (p *player) more(ctx context.Context, expected string, n int64, names ...string) error {
	before := map[string]int64{}
	for _, name := range names {
		before[name] = p.counted(name)
	}
	return p.await(ctx, expected, func() error {
		for _, name := range names {
			if got := p.counted(name) - before[name]; got < n {
				return fmt.Errorf("%s: %d of %d; retries.json has the answers", name, got, n)
			}
		}
		return nil
	})
}

func (p *player) everyRoutePays(ctx context.Context) error {
	var routes []string
	for _, from := range p.d.All() {
		for _, to := range p.d.All() {
			routes = append(routes, route(from.Name, to.Name))
		}
	}
	return p.more(ctx, "payments succeed between all regions", 4, routes...)
}

// startClients gives each pair of regions its own clients, so a fault that blocks some of them leaves the others paying.
func (p *player) startClients(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	all, stage := p.d.All(), p.outcome.Fault.Kind
	for n := range len(all) * len(all) * (12 / (len(all) * len(all))) {
		random := rand.New(rand.NewPCG(p.Seed, uint64(n)))
		group.Go(func() { p.client(ctx, stage, random, all[n%len(all)], all[n/len(all)%len(all)]) })
	}
	return func() {
		cancel()
		group.Wait()
	}
}

// client repeats each request in one region after another until it has an outcome. It then repeats one of its latest requests.
func (p *player) client(ctx context.Context, stage string, random *rand.Rand, from, to *proc.Region) {
	var mine []*order
	var refundable *order
	send := func(o *order) history.Value {
		p.sending.RLock()
		defer p.sending.RUnlock()
		p.inFlight.Add(1)
		defer p.inFlight.Add(-1)
		value, err := p.attempt(ctx, stage, o, (int(o.amount)+len(o.Answers))%len(p.shops), o.send)
		p.count(Attempts)
		if err != nil {
			p.count(Unanswered)
		}
		return value
	}
	for {
		o := p.nextOrder(random, from, to, refundable)
		mine = append(mine, o)
		value := history.None
		for value == history.None {
			if bench.Sleep(ctx, tick-time.Since(p.began)%tick) != nil {
				return
			}
			value = send(o)
		}
		refundable = nil
		if value == history.Committed && o.name == payment.name {
			refundable = o
			p.count(paid)
			p.count(route(from.Name, to.Name))
		} else if value == history.Committed {
			p.count(refunded)
		}
		send(mine[max(0, len(mine)-1-random.IntN(4))])
	}
}

// nextOrder returns a payment, a partial refund, or a payment that exceeds the buyer's balance.
func (p *player) nextOrder(random *rand.Rand, from, to *proc.Region, refundable *order) *order {
	p.mu.Lock()
	defer p.mu.Unlock()
	amount := 1 + random.Int64N(299)
	switch choice := random.IntN(12); {
	case choice < 3 && refundable != nil:
		o := p.newOrder(refund, refundable.from, refundable.to, (refundable.amount+1)/2)
		o.paymentID = refundable.paymentID
		return o
	case choice == 3:
		amount += proc.Deposit
	}
	return p.newOrder(payment, from.Accounts[random.IntN(len(from.Accounts))], to.Accounts[random.IntN(len(to.Accounts))], amount)
}

// finalAnswers repeats each order until every region has given its outcome.
func (p *player) finalAnswers(ctx context.Context, orders []*order) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(clients)
	for _, o := range orders {
		group.Go(func() error {
			return p.await(ctx, "every request gets an outcome in every region", func() error {
				for region := range p.shops {
					if _, err := p.attempt(ctx, "after "+p.outcome.Fault.Kind, o, region, o.send); err != nil {
						return fmt.Errorf("%s in %s: %w", o.Key, regionNames[region], err)
					}
				}
				return nil
			})
		})
	}
	return group.Wait()
}
