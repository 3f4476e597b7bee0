package retries

import (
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

// clients is the number of concurrent requests.
const clients = 16

// sender makes one attempt in one region. It returns an outcome or an error.
type sender func(r *run, ctx context.Context, o *order, region int) (history.Value, error)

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
	refunded  bool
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

func (r *run) newOrder(p protocol, from, to string, amount int64) *order {
	o := &order{protocol: p, from: from, to: to, amount: amount}
	o.Key, o.Effects = fmt.Sprintf("{%s}%s-%d", from, p.name, len(r.orders)), p.effects(o)
	r.orders = append(r.orders, o)
	return o
}

// newOrders makes an order for each protocol, durability, payer's region and payee's region, and some that nobody can pay.
func (r *run) newOrders() []*order {
	first := len(r.orders)
	random := rand.New(rand.NewPCG(r.Seed, uint64(first)))
	add := func(p protocol, payer, payee int, amount int64) *order {
		pick := random.Perm(len(r.d.Regions[east].Accounts))
		return r.newOrder(p, r.d.Regions[payer].Accounts[pick[0]], r.d.Regions[payee].Accounts[pick[1]], amount)
	}
	r.newRefunds()
	for _, p := range r.protocols() {
		if r.Brief {
			add(p, east, random.IntN(2), 1+random.Int64N(99)).global = p.canBeGlobal && random.IntN(2) == 0
			continue
		}
		for payer := range r.d.Regions {
			for payee := range r.d.Regions {
				add(p, payer, payee, 1+random.Int64N(99))
				if p.canBeGlobal {
					add(p, payer, payee, 1+random.Int64N(99)).global = true
				}
			}
		}
		add(p, east, west, 1000*proc.Deposit)
	}
	return slices.Clone(r.orders[first:])
}

// attempt sends an order once and records the answer.
func (r *run) attempt(ctx context.Context, stage string, o *order, region int, send sender) (history.Value, error) {
	ctx, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	answer := check.Answer{Stage: stage, Region: r.d.All()[region].Name, Sent: time.Now()}
	answer.FromHome, answer.ToHome = r.homes(o)
	value, err := send(r, ctx, o, region)
	answer.Took, answer.Value, answer.Rejected = time.Since(answer.Sent), value, errors.Is(err, checkout.ErrRejected)
	if err == nil {
		r.count(o.name + " " + string(value))
	} else if answer.Error = err.Error(); inDoubt(err) {
		r.count("in doubt")
	}
	o.Answers = append(o.Answers, answer)
	return value, err
}

func inDoubt(err error) bool { return err != nil && strings.Contains(err.Error(), "in doubt") }

// repeat sends each order to one region and at once to the other, as a client does whose answer was lost.
func (r *run) repeat(ctx context.Context, stage string, orders []*order) {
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
			_, first := r.attempt(ctx, stage, o, region, o.send)
			r.measure(ctx, o)
			_, second := r.attempt(ctx, stage, o, 1-region, o.send)
			r.measure(ctx, o)
			r.countWatched(first != nil)
			r.countWatched(second != nil)
			if first != nil && second == nil {
				r.count("retries in the other region")
			}
		})
	}
	all.Wait()
}

// during runs an operation while clients send new orders and repeat all earlier ones. They repeat them once more afterwards.
func (r *run) during(ctx context.Context, name string, operation func() error) error {
	r.Say("%s, with retries of %d requests", name, len(r.orders))
	done := make(chan error, 1)
	go func() { done <- operation() }()
	for pass := 0; ; pass++ {
		if pass < 2 {
			r.newOrders()
		}
		r.repeat(ctx, "during "+name, r.orders)
		select {
		case err := <-done:
			if err == nil {
				r.repeat(ctx, "after "+name, r.orders)
			}
			return err
		case <-time.After(time.Duration(pass) * 300 * time.Millisecond):
		}
	}
}

// outcomes repeats each order until each of regions has given its outcome.
func (r *run) outcomes(ctx context.Context, stage string, orders []*order, regions ...int) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(clients)
	for _, o := range orders {
		g.Go(func() error {
			for _, region := range regions {
				if err := r.expect(ctx, stage, o, region, o.send, history.None); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait()
}

// expect repeats an order until it has an outcome. Unless want is None, the outcome must be want.
func (r *run) expect(ctx context.Context, stage string, o *order, region int, send sender, want history.Value) error {
	var got history.Value
	err := eventually(ctx, func() (err error) {
		got, err = r.attempt(ctx, stage, o, region, send)
		return err
	})
	if err == nil && want != history.None && got != want {
		err = fmt.Errorf("it is %s, want %s", got, want)
	}
	if err != nil {
		return fmt.Errorf("%s in %s (%s): %w", o.Key, r.d.All()[region].Name, stage, err)
	}
	return nil
}
