package schedules

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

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

// countOf names the count of the load's committed requests of a kind.
func countOf(kind protocol) string { return kind.name + "s" }

// route names the count of payments between accounts that started in two regions.
func route(from, to string) string { return "paid from " + from + " to " + to }

func (p *player) count(name string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.counts[name]++
}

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
	var each []func(context.Context)
	if p.hasCustomers() {
		each = append(each, p.sendTransfers)
	}
	if p.hasSagaLoad() {
		each = append(each, func(ctx context.Context) { p.sagas.Offer(ctx, p.dtmURLs()) })
	}
	if rate := p.openRate(); rate > 0 {
		return startAll(ctx, append(each, func(ctx context.Context) { p.offer(ctx, rate, InFlightSeconds*rate) }))
	}
	all := p.d.All()
	perRoute := 12 / (len(all) * len(all))
	if p.Survives() { // More would saturate two cores, and the rejoin would take minutes.
		perRoute = 1
	}
	for n := range len(all) * len(all) * perRoute {
		random := rand.New(rand.NewPCG(p.Seed, uint64(n)))
		each = append(each, func(ctx context.Context) { p.client(ctx, random, all[n%len(all)], all[n/len(all)%len(all)]) })
	}
	if p.Survives() {
		each = append(each, p.openBuyers)
	} else if p.AllRequests {
		each = append(each, p.slowClients()...)
	} else {
		each = append(each, p.depositAndWithdraw)
	}
	return startAll(ctx, each)
}

// depositAndWithdraw is a client of a load that otherwise only pays and refunds. Its requests need the arbiter,
// so they do not count for that load's availability.
func (p *player) depositAndWithdraw(ctx context.Context) {
	random, buyers := rand.New(rand.NewPCG(p.Seed, 0)), p.accounts()
	for n := 0; ; n++ {
		buyer := buyers[random.IntN(len(buyers))]
		o := p.newOrder([]protocol{deposit, withdrawal}[n%2], buyer, buyer, 1+random.Int64N(299))
		for isAnswered := false; !isAnswered; {
			if bench.Sleep(ctx, tick) != nil {
				return
			}
			p.sending.RLock()
			_, err := p.attempt(ctx, p.outcome.Fault.Kind, o, p.nextRegion(o), o.send)
			p.sending.RUnlock()
			isAnswered = err == nil
		}
		if slices.ContainsFunc(o.Answers, isCommit) {
			p.count(countOf(o.protocol))
		}
	}
}

func (p *player) nextRegion(o *order) int { return (int(o.amount) + len(o.Answers)) % len(p.shops) }

// startAll runs functions concurrently. stop cancels their context and waits for them.
func startAll(ctx context.Context, functions []func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var group sync.WaitGroup
	for _, function := range functions {
		group.Go(func() { function(ctx) })
	}
	return func() {
		cancel()
		group.Wait()
	}
}

// sendOnce makes one attempt of the load, in the next region. A request of slowAmount is meant to stall, so it is not counted.
func (p *player) sendOnce(ctx context.Context, o *order) history.Value {
	p.sending.RLock()
	defer p.sending.RUnlock()
	p.inFlight.Add(1)
	defer p.inFlight.Add(-1)
	value, err := p.attempt(ctx, p.outcome.Fault.Kind, o, p.nextRegion(o), o.send)
	if o.amount != slowAmount {
		p.count(Attempts)
		if err != nil {
			p.count(Unanswered)
		}
	}
	return value
}

// sendUntilAnswered repeats a request in one region after another. It returns history.None only when ctx ends.
func (p *player) sendUntilAnswered(ctx context.Context, o *order) history.Value {
	defer p.service.noteRequest(o.name)()
	for bench.Sleep(ctx, tick-time.Since(p.began)%tick) == nil {
		value := p.sendOnce(ctx, o)
		// Repeats of answered requests are not watched: they are quick, so they would hide that other clients get no answer.
		// Nor are attempts in a region that a load balancer avoids. They only check that it gives no false answer.
		if o.amount != slowAmount && slices.Contains(p.backends(), p.indexOf(o.Answers[len(o.Answers)-1].Region)) {
			p.countWatched(value == history.None)
			p.measure(ctx, o)
		}
		if value != history.None {
			return value
		}
	}
	return history.None
}

// client repeats one of its latest requests after each new one.
func (p *player) client(ctx context.Context, random *rand.Rand, from, to *proc.Region) {
	var mine []*order
	var refundable *order
	for {
		o := p.nextOrder(random, from, to, refundable)
		mine = append(mine, o)
		value := p.sendUntilAnswered(ctx, o)
		if value == history.None {
			return
		}
		if value != history.Committed || o.name != refund.name || !p.AllRequests { // A reversal may follow a refund.
			refundable = nil
		}
		if value == history.Committed {
			p.count(countOf(o.protocol))
			if o.name == payment.name {
				refundable = o
				p.count(route(from.Name, to.Name))
			}
		}
		p.sendOnce(ctx, mine[max(0, len(mine)-1-random.IntN(4))])
	}
}

// nextOrder returns a payment, a partial refund, or a payment that exceeds the buyer's balance.
// With AllRequests it also returns the kinds in requests.go.
func (p *player) nextOrder(random *rand.Rand, from, to *proc.Region, refundable *order) *order {
	kind, amount, choices := payment, 1+random.Int64N(299), 12
	if p.AllRequests {
		choices = 21
	}
	switch choice := random.IntN(choices); {
	case choice < 3 && refundable != nil && refundable.returned == 0:
		return p.newReturn(refund, refundable, (refundable.amount+1)/2)
	case choice == 3 && p.Survives():
		amount += unaffordable
	case choice == 3:
		amount += proc.Deposit
	case choice == 12:
		kind = deposit
	case choice == 13 || choice == 14:
		kind = topUp
	case choice > 17:
		kind = []protocol{withdrawal, bill, cardSale}[choice-18]
	case choice > 14 && refundable != nil && refundable.returned < refundable.amount:
		return p.newReturn(reversal, refundable, refundable.amount-refundable.returned)
	}
	return p.newOrder(kind, from.Accounts[random.IntN(len(from.Accounts))], to.Accounts[random.IntN(len(to.Accounts))], amount)
}

// newReturn makes a refund or a reversal of a payment.
func (p *player) newReturn(kind protocol, paid *order, amount int64) *order {
	o := p.newOrder(kind, paid.from, paid.to, amount)
	o.paymentID, o.reverses = paid.paymentID, paid.number()
	paid.returned += amount
	paid.hasReversal = paid.hasReversal || kind.name == reversal.name
	return o
}

func (p *player) unansweredSince(before int64) func() (int64, error) {
	return func() (int64, error) { return p.counted(Unanswered) - before, nil }
}

// finalAnswers repeats each order until every region has given its outcome.
func (p *player) finalAnswers(ctx context.Context, orders []*order) error {
	if p.Rate > 0 { // Repeating an open load would take as long as sending it.
		orders = slices.DeleteFunc(slices.Clone(orders), func(o *order) bool { return slices.ContainsFunc(o.Answers, isCommit) })
	}
	return p.outcomes(ctx, "after "+p.outcome.Fault.Kind, orders, []int{east, west, north}[:p.Regions]...)
}
