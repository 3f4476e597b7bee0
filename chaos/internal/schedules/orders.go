package schedules

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

const (
	// clients is the number of concurrent requests.
	clients     = 16
	answerLimit = 3 * time.Second
	// defaultClientWait, in seconds, leaves the service one second of answerLimit to answer that a request is pending.
	defaultClientWait = 2
)

// patience is how long a client waits for the answer to one attempt.
func (s Schedule) patience() time.Duration {
	return time.Duration(cmp.Or(s.ClientWaitSeconds, defaultClientWait)+1) * time.Second
}

// waitPreference is the value of the clients' Prefer header.
func (s Schedule) waitPreference() string {
	return fmt.Sprint("wait=", cmp.Or(s.ClientWaitSeconds, defaultClientWait))
}

// sender makes one attempt in one region. It returns an outcome or an error.
type sender func(p *player, ctx context.Context, o *order, region int) (history.Value, error)

// order is one request. Only one goroutine uses it at a time.
type order struct {
	check.Request
	protocol
	from, to string
	amount   int64
	global   bool
	// scripted keeps the clients from repeating it.
	scripted bool
	// The remaining fields belong to the payment service.
	paymentID string
	// returned is the part of a payment for which its client has asked back.
	returned int64
	// hasReversal means that the client has asked to reverse this payment, after its commit.
	hasReversal bool
	// reverses is the order number of a reversal's payment.
	reverses string
	// earlierOrders is the number of orders at the time of a payout's first answer.
	earlierOrders int
}

func isCommit(a check.Answer) bool { return a.Value == history.Committed }

func (p *player) newOrder(kind protocol, from, to string, amount int64) *order {
	p.mu.Lock()
	defer p.mu.Unlock()
	o := &order{protocol: kind, from: from, to: to, amount: amount}
	o.Key, o.Effects = fmt.Sprintf("{%s}%s-%d", from, kind.name, len(p.orders)), kind.effects(o)
	p.orders = append(p.orders, o)
	return o
}

// newOrders makes an order for each protocol, durability, payer's region and payee's region, and some that nobody can pay.
func (p *player) newOrders() []*order {
	first := len(p.orders)
	random := rand.New(rand.NewPCG(p.Seed, uint64(first)))
	add := func(kind protocol, payer, payee int, amount int64) *order {
		pick := random.Perm(len(p.d.Regions[east].Accounts))
		return p.newOrder(kind, p.d.Regions[payer].Accounts[pick[0]], p.d.Regions[payee].Accounts[pick[1]], amount)
	}
	p.newRefunds()
	for _, kind := range p.protocols() {
		if p.Brief {
			add(kind, east, random.IntN(2), 1+random.Int64N(99)).global = kind.canBeGlobal && random.IntN(2) == 0
			continue
		}
		for payer := range p.d.Regions {
			for payee := range p.d.Regions {
				add(kind, payer, payee, 1+random.Int64N(99))
				if kind.canBeGlobal {
					add(kind, payer, payee, 1+random.Int64N(99)).global = true
				}
			}
		}
		add(kind, east, west, 1000*proc.Deposit)
	}
	return slices.Clone(p.orders[first:])
}

// attempt sends an order once and records the answer.
func (p *player) attempt(ctx context.Context, stage string, o *order, region int, send sender) (history.Value, error) {
	ctx, cancel := context.WithTimeout(ctx, p.patience())
	defer cancel()
	answer := check.Answer{Stage: stage, Region: p.d.All()[region].Name, Sent: time.Now()}
	answer.FromHome, answer.ToHome = p.homes(o)
	value, err := send(p, ctx, o, region)
	answer.Took, answer.Value, answer.Rejected = time.Since(answer.Sent), value, errors.Is(err, checkout.ErrRejected)
	if err == nil {
		p.count(o.name + " " + string(value))
	} else if answer.Error = err.Error(); inDoubt(err) {
		p.count("in doubt")
	}
	o.Answers = append(o.Answers, answer)
	return value, err
}

func inDoubt(err error) bool { return err != nil && strings.Contains(err.Error(), "in doubt") }

// repeat sends each order to one region and at once to the other, as a client does whose answer was lost.
func (p *player) repeat(ctx context.Context, stage string, orders []*order) {
	var all sync.WaitGroup
	room := make(chan struct{}, clients)
	for i, o := range slices.Backward(orders) {
		if o.scripted {
			continue
		}
		room <- struct{}{}
		all.Go(func() {
			defer func() { <-room }()
			region := (i + i/2 + len(o.Answers)/2) % 2
			_, first := p.attempt(ctx, stage, o, region, o.send)
			p.measure(ctx, o)
			_, second := p.attempt(ctx, stage, o, 1-region, o.send)
			p.measure(ctx, o)
			p.countWatched(first != nil)
			p.countWatched(second != nil)
			if first != nil && second == nil {
				p.count("retries in the other region")
			}
		})
	}
	all.Wait()
}

// during runs an operation while clients send new orders and repeat all earlier ones. They repeat them once more afterwards.
func (p *player) during(ctx context.Context, name string, operation func() error) error {
	p.say("%s, with retries of %d requests", name, len(p.orders))
	done := make(chan error, 1)
	go func() { done <- operation() }()
	for pass := 0; ; pass++ {
		if pass < 2 {
			p.newOrders()
		}
		p.repeat(ctx, "during "+name, p.orders)
		select {
		case err := <-done:
			if err == nil {
				p.repeat(ctx, "after "+name, p.orders)
			}
			return err
		case <-time.After(time.Duration(pass) * 300 * time.Millisecond):
		}
	}
}

// outcomes repeats each order until each of regions has given its outcome.
func (p *player) outcomes(ctx context.Context, stage string, orders []*order, regions ...int) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(clients)
	for _, o := range orders {
		g.Go(func() error {
			for _, region := range regions {
				if _, err := p.awaitOutcome(ctx, stage, o, region, o.send); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// awaitOutcome repeats an order in one region until it has an outcome.
func (p *player) awaitOutcome(ctx context.Context, stage string, o *order, region int, send sender) (value history.Value, _ error) {
	err := p.await(ctx, "every request gets an outcome", func() (err error) {
		if value, err = p.attempt(ctx, stage, o, region, send); err != nil {
			return fmt.Errorf("%s in %s (%s): %w", o.Key, regionNames[region], stage, err)
		}
		return nil
	})
	return value, err
}

// expect is awaitOutcome for an order that has only one right outcome.
func (p *player) expect(ctx context.Context, stage string, o *order, region int, send sender, want history.Value) error {
	got, err := p.awaitOutcome(ctx, stage, o, region, send)
	if err == nil && got != want {
		return &Violation{rightAnswers, fmt.Errorf("%s is %s in %s (%s), want %s", o.Key, got, regionNames[region], stage, want)}
	}
	return err
}
