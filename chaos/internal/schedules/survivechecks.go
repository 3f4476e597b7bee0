package schedules

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file checks the answers and the money while a region is out.

const (
	rightAnswers = "every route gives the right final answer"
	duringOutage = "during the outage"
	// unaffordable exceeds any balance that the load's deposits can reach.
	unaffordable = 2 * proc.Deposit
)

// accountOpening opens the buyer o.from with o.amount.
var accountOpening = protocol{"opening", false, (*player).openOrder, deposit.effects}

// forEachAccount concurrently uses each buyer and each merchant once. The pairs cover every route between the regions.
func (p *player) forEachAccount(ctx context.Context, use func(ctx context.Context, buyer, merchant string) error) error {
	group, ctx := errgroup.WithContext(ctx)
	ids := p.accounts()
	for i, buyer := range ids {
		group.Go(func() error { return use(ctx, buyer, ids[(i+accountsPerRegion/2)%len(ids)]) })
	}
	return group.Wait()
}

func (p *player) requireAnswer(ctx context.Context, region string, o *order, want history.Value) error {
	return p.expect(ctx, duringOutage, o, p.indexOf(region), o.send, want)
}

// useEveryRoute sends each kind of request. Only those that depend on another wait for it.
func (p *player) useEveryRoute(ctx context.Context, region, buyer, merchant string) error {
	const amount = 100
	routes, ctx := errgroup.WithContext(ctx)
	inTurn := func(want history.Value, orders ...*order) {
		routes.Go(func() error {
			for _, o := range orders {
				if err := p.requireAnswer(ctx, region, o, want); err != nil {
					return err
				}
			}
			return nil
		})
	}
	for _, kind := range []protocol{deposit, withdrawal, topUp} {
		inTurn(history.Committed, p.newOrder(kind, buyer, merchant, amount))
	}
	for _, kind := range []protocol{payment, withdrawal} {
		inTurn(history.Aborted, p.newOrder(kind, buyer, merchant, unaffordable))
	}
	opened := p.newOpening(slot.Of(buyer) % len(p.shops))
	inTurn(history.Committed, opened, p.newOrder(bill, opened.from, merchant, opened.amount))
	routes.Go(func() error {
		return p.await(ctx, "an article is sold by card", func() error { // A reservation can expire on a slow machine.
			value, err := p.awaitOutcome(ctx, duringOutage, p.newOrder(cardSale, buyer, merchant, amount), p.indexOf(region), cardSale.send)
			return errors.Join(err, need(value == history.Committed, "%s has sold nothing", merchant))
		})
	})
	routes.Go(func() error {
		paid := p.newPayment(buyer, merchant, 2*amount)
		if err := p.requireAnswer(ctx, region, paid, history.Committed); err != nil {
			return err
		}
		inTurn(history.Committed, p.newReturn(refund, paid, amount), p.newReturn(reversal, paid, amount))
		return p.requireReadable(ctx, region, paid)
	})
	return routes.Wait()
}

func (p *player) requireReadable(ctx context.Context, region string, paid *order) error {
	var status int
	if err := p.await(ctx, rightAnswers, func() (err error) {
		var body []byte
		status, body, err = p.roundTrip(ctx, p.shopURL(p.indexOf(region))+"/v1/payments/"+paid.paymentID, nil, nil)
		return errors.Join(err, need(status < http.StatusInternalServerError, "reading %s: %d: %s", paid.Key, status, body))
	}); err != nil || status == http.StatusOK {
		return err
	}
	return &Violation{rightAnswers, fmt.Errorf("reading %s in %s returns %d", paid.Key, region, status)}
}

func (p *player) openOrder(ctx context.Context, o *order, region int) (history.Value, error) {
	return p.postToShop(ctx, o, p.shopURL(region)+"/accounts", checkout.Account{Kind: "buyer", ID: o.from, Balance: o.amount})
}

// newOpening makes the opening of a buyer in one of a region's initial slots.
func (p *player) newOpening(region int) *order {
	id := p.expectBuyer(region, 0)
	return p.newOrder(accountOpening, id, id, 100+int64(slot.Of(id)/len(p.shops)%2)) // The amount selects the first region to be asked.
}

// openBuyers is a client that opens buyers. Each spends its whole balance.
func (p *player) openBuyers(ctx context.Context) {
	for n, merchants := 0, p.accounts(); ctx.Err() == nil; n++ {
		if o := p.newOpening(n % len(p.shops)); p.sendUntilAnswered(ctx, o) == history.Committed {
			p.count(countOf(accountOpening))
			p.sendUntilAnswered(ctx, p.newOrder(bill, o.from, merchants[n%len(merchants)], o.amount))
		}
	}
}

// compareSurvivor checks the survivor's money and payouts during the outage. The load must have stopped.
// It repeats no answered request, because a repeat would replace a lost commit.
func (p *player) compareSurvivor(ctx context.Context, region string) error {
	for _, o := range p.orders {
		if !slices.ContainsFunc(o.Answers, func(a check.Answer) bool { return a.Value != history.None }) {
			if _, err := p.awaitOutcome(ctx, duringOutage, o, p.indexOf(region), o.send); err != nil {
				return err
			}
		}
	}
	e, i := p.evidence(), p.indexOf(region)
	if answers := e.Check(); answers.Count > 0 {
		return &Violation{"each request has one outcome", errors.New(answers.Violations[0])}
	}
	p.say("comparing %s with the answers", region)
	all := map[string]int64{}
	e.Balances[region] = all
	if err := p.await(ctx, "the survivor's balances, books and messages match the clients' answers", func() error {
		clear(all)
		if err := p.addMoney(ctx, i, all); err != nil {
			return err
		}
		money := e.Check()
		return need(money.Count == 0, "%d amounts differ: %q", money.Count, money.Violations)
	}); err != nil {
		return err
	}
	if p.payoutRounds == accountsPerRegion { // A merchant is settled only once a day.
		return nil
	}
	for _, home := range p.d.All() {
		merchant := home.Accounts[p.payoutRounds]
		o := p.newOrder(payout, merchant, merchant, 0)
		if err := p.requireAnswer(ctx, region, o, history.Committed); err != nil {
			return err
		}
		if got, want := o.Effects[paidOut+merchant], all[booked+merchant]; got != want {
			return &Violation{"payouts continue during the outage", fmt.Errorf("%s pays %s %d instead of %d", region, merchant, got, want)}
		}
	}
	p.payoutRounds++
	p.effect("%s alone matched the answers to %d requests, and paid out a merchant of each region", region, len(e.Requests))
	return nil
}

// checkRefusals fails if a request was refused although the buyer had the money, or the reverse. It leaves out
// card payments, which can expire, and refunds and reversals, which depend on the merchant's payouts.
func checkRefusals(orders []*order) error {
	for _, o := range orders {
		if !slices.Contains([]string{payment.name, bill.name, withdrawal.name, deposit.name, accountOpening.name}, o.name) {
			continue
		}
		for _, a := range o.Answers {
			if a.Value != history.None && isCommit(a) != (o.amount < unaffordable) {
				return &Violation{rightAnswers, fmt.Errorf("%s of %d was %s in %s (%s)", o.Key, o.amount, a.Value, a.Region, a.Stage)}
			}
		}
	}
	return nil
}

// requireUnavailable waits until a region answers a new payment with 503, and has the sample of an alert's metric.
// No payment may get an outcome meanwhile.
func (p *player) requireUnavailable(ctx context.Context, region, sample string) error {
	expected := "payments get 503, and the metrics have " + sample
	i, account := p.indexOf(region), p.region(region).Accounts[0]
	var answered error
	err := p.await(ctx, expected, func() error {
		o := p.newPayment(account, account, 100)
		value, err := o.send(p, ctx, o, i) // The 503 may take longer than answerLimit.
		if err == nil {
			answered = &Violation{expected, fmt.Errorf("%s is %s in %s", o.Key, value, region)}
			return nil
		}
		if !strings.HasPrefix(err.Error(), "503:") {
			return err
		}
		_, metrics, err := p.roundTrip(ctx, p.adminURL(i, "/metrics"), nil, nil)
		return errors.Join(err, need(bytes.Contains(metrics, []byte("\n"+sample+"\n")), "the metric differs in %s", region))
	})
	return errors.Join(answered, err)
}
