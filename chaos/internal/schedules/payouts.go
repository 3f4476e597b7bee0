package schedules

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
)

// payout settles the merchant o.to. Its first answer supplies its amount and effects.
var payout = protocol{"payout", false, (*player).payoutOrder, func(*order) map[string]int64 { return map[string]int64{} }}

// payoutSpread bounds the random delay of a payout in a scenario.
const payoutSpread = 30 * time.Second

// businessDay chooses a zone whose day lasts for at least twelve more hours. A schedule expects one cycle to pay out all income.
func businessDay(now time.Time) (cycle, zone string) {
	if now = now.UTC(); now.Hour() >= 12 {
		return now.Format(time.DateOnly), "Etc/GMT+12" // This name means UTC-12.
	}
	return now.Format(time.DateOnly), "UTC"
}

// settle settles today's cycle of one merchant, or of all for "", and returns the payouts by merchant.
func (p *player) settle(ctx context.Context, region int, merchant string) (map[string]int64, error) {
	status, raw, err := p.roundTrip(ctx, p.shopURL(region)+"/settlements", nil, map[string]any{"cycle": p.cycle, "early": true, "merchant": merchant})
	switch {
	case err != nil:
		return nil, err
	case status/100 == 4:
		return nil, fmt.Errorf("%w: %d: %s", checkout.ErrRejected, status, raw)
	case status != http.StatusOK:
		return nil, fmt.Errorf("%d: %s", status, raw)
	}
	var answer struct {
		Settlements []struct {
			Merchant string
			Payouts  []struct{ Amount int64 }
		}
	}
	err = json.Unmarshal(raw, &answer)
	payouts := map[string]int64{}
	for _, settlement := range answer.Settlements {
		for _, part := range settlement.Payouts {
			payouts[settlement.Merchant] += part.Amount
		}
	}
	return payouts, err
}

func (p *player) payoutOrder(ctx context.Context, o *order, region int) (history.Value, error) {
	payouts, err := p.settle(ctx, region, o.to)
	if err != nil {
		return history.None, err
	}
	if told, ok := o.Effects[paidOut+o.to]; ok {
		if told != payouts[o.to] {
			return history.None, fmt.Errorf("%w: the payout was %d, and is now %d", checkout.ErrRejected, told, payouts[o.to])
		}
		return history.Committed, nil
	}
	o.Effects[paidOut+o.to] = payouts[o.to]
	p.count(countOf(o.protocol))
	p.mu.Lock()
	defer p.mu.Unlock()
	o.earlierOrders = len(p.orders)
	return history.Committed, nil
}

// startPayouts settles one more merchant of each region when a fault starts to hold, or earlier at a random time.
// Each region keeps one merchant for payOut.
func (p *player) startPayouts(ctx context.Context) (stop func()) {
	random := rand.New(rand.NewPCG(p.Seed, uint64(p.payoutRounds)))
	started := make(chan struct{})
	p.faultStarted = sync.OnceFunc(func() { close(started) })
	var payers []func(context.Context)
	for _, region := range p.d.All() {
		if p.payoutRounds+1 >= len(region.Accounts) {
			continue
		}
		merchant, delay := region.Accounts[p.payoutRounds], time.Duration(random.Int64N(int64(payoutSpread)))
		payers = append(payers, func(ctx context.Context) {
			select {
			case <-ctx.Done():
				return
			case <-started:
			case <-time.After(delay):
			}
			p.sendUntilAnswered(ctx, p.newOrder(payout, merchant, merchant, 0))
		})
	}
	p.payoutRounds++
	return startAll(ctx, payers)
}

// payoutsDue returns what today's cycle must pay each merchant: the amount of its earlier payout, or else its whole income.
// It fails if an earlier payout exceeded the payments that clients had sent by then.
func (p *player) payoutsDue(books map[string]int64) (_ map[string]int64, err error) {
	due := map[string]int64{}
	for _, id := range p.accounts() {
		due[id] = books[booked+id]
	}
	for _, o := range p.orders {
		if o.name != payout.name {
			continue
		}
		var sent int64
		for _, earlier := range p.orders[:o.earlierOrders] {
			if earlier.Effects[booked+o.to] > 0 && slices.ContainsFunc(earlier.Answers, isCommit) {
				sent += earlier.amount
			}
		}
		due[o.to] = o.Effects[paidOut+o.to]
		err = errors.Join(err, need(due[o.to] <= sent, "%s was paid out %d after payments of %d", o.to, due[o.to], sent))
	}
	return due, err
}

// payOut settles today's cycle in each region. compare has checked the books against the clients' answers.
// A cycle can be settled only once, so this ends a schedule.
func (p *player) payOut(ctx context.Context) error {
	const expected = "the payouts equal the payments less the refunds that clients were told"
	books := map[string]int64{}
	if err := p.await(ctx, "the books are complete", func() error { return p.addBooks(ctx, 0, books) }); err != nil {
		return err
	}
	due, wrong := p.payoutsDue(books)
	for region := range p.shops {
		var payouts map[string]int64
		if err := p.await(ctx, "every merchant is settled", func() (err error) {
			payouts, err = p.settle(ctx, region, "")
			return err
		}); err != nil {
			return err
		}
		for _, id := range p.accounts() {
			wrong = errors.Join(wrong, need(payouts[id] == due[id], "%s pays %s %d instead of %d", regionNames[region], id, payouts[id], due[id]))
		}
		if wrong != nil {
			return &Violation{expected, wrong}
		}
	}
	totals, paidInAll := totalsOf(p.opening, p.orders), sumOf(due, "")
	totals.Merchants -= paidInAll + totals.Payouts // due includes the earlier payouts.
	totals.Payouts = -paidInAll
	if err := p.awaitReports(ctx, totals); err != nil {
		return err
	}
	p.outcome.Compared += "; so do the payouts"
	return nil
}
