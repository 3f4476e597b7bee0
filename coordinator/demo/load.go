package demo

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	// loadAccounts is the number of buyers, and of merchants.
	loadAccounts     = 24
	clientsPerRegion = 64
)

// purchase is an order and what its client was told.
type purchase struct {
	no, buyer, merchant string
	amount              int64
	region              string // where it was sent first

	answer   shopAnswer
	answered time.Time
	retries  int
	refunded int64
}

func (p *purchase) paid() bool { return p.answer.status == http.StatusOK }

func (p *purchase) request() shopRequest {
	return shopRequest{"/v1/payments", p.no, object{"merchant": p.merchant, "order_no": p.no, "buyer": p.buyer, "amount": p.amount,
		"items": []object{{"sku": articleOf(p.merchant), "n": 1}}}}
}

// repeatAndRefund checks that a repeat of a paid order returns the original payment, and refunds it.
func (p *purchase) repeatAndRefund(ctx context.Context, in *region) error {
	again, err := p.request().succeed(ctx, in)
	if err != nil {
		return fmt.Errorf("repeat %s: %w", p.no, err)
	}
	if again.Gid != p.answer.Gid {
		return fmt.Errorf("%s was paid by transaction %s, and its repeat by %s", p.no, p.answer.Gid, again.Gid)
	}
	refund := shopRequest{path: "/v1/payments/" + p.answer.ID + "/refunds", body: object{"refund_no": "1", "amount": p.amount}}
	if _, err := refund.succeed(ctx, in); err != nil {
		return fmt.Errorf("refund %s: %w", p.no, err)
	}
	p.refunded = p.amount
	return nil
}

// load pays orders in every region. A client retries its order with the same key, in any region, until it has a final answer.
type load struct {
	buyers, merchants []string
	every             time.Duration // between two orders of a region
	stop, abandon     context.CancelFunc
	wg                sync.WaitGroup
	// apart keeps new orders within their region.
	apart   atomic.Bool
	waiting atomic.Int64             // orders without a final answer
	made    map[string]*atomic.Int64 // paid orders, by the region that answered

	mu        sync.Mutex
	owners    *slot.Map
	purchases []*purchase
	fault     error
}

func newLoad(perSecond int) *load {
	l := &load{made: map[string]*atomic.Int64{}, every: max(time.Microsecond, time.Second/time.Duration(max(1, perSecond))), stop: func() {}, abandon: func() {}}
	for i := range loadAccounts {
		l.buyers, l.merchants = append(l.buyers, fmt.Sprintf("customer-%02d", i)), append(l.merchants, fmt.Sprintf("store-%02d", i))
	}
	return l
}

func (l *load) setOwners(m *slot.Map) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.owners = m
}

// atHome returns the accounts whose home is a region.
func (l *load) atHome(region string, accounts []string) []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(accounts), func(id string) bool { return l.owners[slot.Of(id)].Region != region })
}

func (l *load) start(ctx context.Context, regions []*region) {
	ctx, l.abandon = context.WithCancel(ctx)
	running, stop := context.WithCancel(ctx)
	l.stop = stop
	for _, r := range regions {
		l.made[r.name] = &atomic.Int64{}
	}
	for i, r := range regions {
		tick, nearestFirst := time.Tick(l.every), slices.Concat(regions[i:], regions[:i])
		for range clientsPerRegion {
			l.wg.Go(func() {
				for {
					select {
					case <-running.Done():
						return
					case <-tick:
						l.pay(ctx, l.choose(r.name), nearestFirst...)
					}
				}
			})
		}
	}
}

// drain stops new orders and waits for the final answers of the open ones.
func (l *load) drain(patience time.Duration) error {
	l.stop()
	defer time.AfterFunc(patience, l.abandon).Stop()
	l.wg.Wait()
	return l.fault
}

// choose makes up an order. Nine buyers in ten are local.
func (l *load) choose(region string) *purchase {
	switch {
	case l.apart.Load():
		return l.newPurchase(region, region, region)
	case rand.IntN(10) == 0:
		return l.newPurchase(region, "", "")
	}
	return l.newPurchase(region, region, "")
}

// newPurchase picks a buyer and a merchant with the given homes. If a home has none, it picks any.
func (l *load) newPurchase(region, buyerHome, merchantHome string) *purchase {
	pick := func(home string, all []string) string {
		if local := l.atHome(home, all); len(local) > 0 {
			all = local
		}
		return all[rand.IntN(len(all))]
	}
	p := &purchase{buyer: pick(buyerHome, l.buyers), merchant: pick(merchantHome, l.merchants), amount: 1 + rand.Int64N(500), region: region}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.purchases = append(l.purchases, p)
	p.no = fmt.Sprintf("order-%d", len(l.purchases))
	return p
}

// pay retries an order in the given regions and records its answer.
func (l *load) pay(ctx context.Context, p *purchase, regions ...*region) {
	l.waiting.Add(1)
	defer l.waiting.Add(-1)
	answer, from, retries, err := p.request().retry(ctx, regions...)
	l.mu.Lock()
	defer l.mu.Unlock()
	p.answer, p.answered, p.retries = answer, time.Now(), retries
	switch {
	case err != nil:
		l.fault = errors.Join(l.fault, err)
	case p.paid():
		l.made[from.name].Add(1)
	case answer.status != http.StatusUnprocessableEntity:
		l.fault = errors.Join(l.fault, fmt.Errorf("%s was answered with %s", p.no, answer))
	}
}

// paidBefore returns the orders that were paid before a time, newest first.
func (l *load) paidBefore(t time.Time) (paid []*purchase) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range slices.Backward(l.purchases) {
		if p.paid() && p.answered.Before(t) {
			paid = append(paid, p)
		}
	}
	return paid
}
