package retries

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file has the scenario of lockstep serve --survive region. Its only command is region status.

const (
	rightAnswers = "every route gives the right final answer"
	// unaffordable exceeds any balance that the load's deposits can reach.
	unaffordable = 2 * proc.Deposit
)

var (
	surviveFlags = []string{"--survive", "region", "--failback-after", "5s"}
	// accountOpening opens the buyer o.from with o.amount.
	accountOpening = protocol{"opening", false, (*run).openOrder, deposit.effects}
)

// Survival returns the schedule of make chaos in which a region dies and no operator acts.
func Survival(seed uint64) Schedule {
	return Schedule{Workload: paymentsWorkload, Seed: seed, Regions: 2, AllRequests: true,
		Scenarios: []Fault{{Kind: survive, Region: regionNames[seed%2], To: regionNames[1-seed%2]}}}
}

func (s Schedule) survives() bool { return len(regionsWith(survive, s.Scenarios)) > 0 }

func (s Schedule) validateSurvival() error {
	if !s.survives() {
		return nil
	}
	if s.Regions != 2 || !s.AllRequests || len(s.Scenarios) > accountsPerRegion { // Each scenario settles another merchant.
		return fmt.Errorf(`%s requires two regions, "all_requests" and at most %d scenarios`, survive, accountsPerRegion)
	}
	for _, f := range s.Scenarios {
		switch {
		case f.Kind != survive || len(f.During) > 0:
			return fmt.Errorf("%s: %s cannot be combined with other faults", f, survive)
		case f.Outage != "" && !slices.Contains(survivedOutages, f.Outage):
			return fmt.Errorf(`%s: "outage" must be one of %q`, f, survivedOutages)
		case f.Outage == linkOutage && f.To != regionNames[east]:
			return fmt.Errorf(`%s: "to" must be east, which takes the slots when the link fails`, f)
		}
	}
	return nil
}

// survive takes a region through an outage and its return. stopClients ends the running load.
func (p *player) survive(ctx context.Context, f Fault, stopClients func()) error {
	heal, err := p.loseUnattended(ctx, f)
	if err != nil {
		return err
	}
	stopClients()
	if err := p.compareSurvivor(ctx, f.To); err != nil {
		return err
	}
	defer p.startClients(ctx)()
	if err := heal(); err != nil {
		return err
	}
	healed := time.Now()
	p.say("the outage of %s has ended", f.Region)
	if err := p.awaitProtected(ctx); err != nil {
		return err
	}
	p.effect("%s had rejoined and had its slots %.1f s after its return", f.Region, time.Since(healed).Seconds())
	return p.everyRoutePays(ctx)
}

// loseUnattended starts the outage, and returns when the survivor has served every route for every account.
func (p *player) loseUnattended(ctx context.Context, f Fault) (heal func() error, err error) {
	if err := p.more(ctx, "the load opens accounts", 2, countOf(accountOpening)); err != nil {
		return nil, err
	}
	fail, heal, err := p.planOutage(ctx, f)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	if err := fail(); err != nil {
		return nil, err
	}
	p.say("the outage of %s has begun", f.Region)
	if err := p.forEachAccount(ctx, func(ctx context.Context, buyer, merchant string) error {
		return p.requireAnswer(ctx, f.To, p.newPayment(buyer, merchant, 100), history.Committed)
	}); err != nil {
		return nil, err
	}
	p.effect("every account had paid in %s %.1f s after the fault", f.To, time.Since(began).Seconds())
	if err := p.awaitRegions(ctx, "the survivor takes all slots without a command", func(r survivalStatus) bool {
		return r.Region != f.To || r.Slots[slot.Active] == slot.Count
	}); err != nil {
		return nil, err
	}
	if err := p.forEachAccount(ctx, func(ctx context.Context, buyer, merchant string) error {
		return p.useEveryRoute(ctx, f.To, buyer, merchant)
	}); err != nil {
		return nil, err
	}
	p.effect("%s had all slots, and every route had worked for every account, after %.1f s", f.To, time.Since(began).Seconds())
	if err := p.awaitRegions(ctx, "status says that a further loss is not survived", func(r survivalStatus) bool { return !r.Survival.Survives }); err != nil {
		return nil, err
	}
	return heal, bench.Sleep(ctx, time.Duration(f.Seconds)*time.Second-time.Since(began))
}

// survivalStatus is a region's entry in the output of region status.
type survivalStatus struct {
	Region   string
	Slots    map[slot.Status]int
	Survival struct {
		Survives bool
		Why      string
		Problems []string
	}
}

func (p *player) awaitRegions(ctx context.Context, expected string, holds func(survivalStatus) bool) error {
	return p.await(ctx, expected, func() error {
		out, err := p.operate(ctx, nil, "region", "status", "-o", "json")
		var regions []survivalStatus
		if err := errors.Join(err, json.NewDecoder(strings.NewReader(out)).Decode(&regions)); err != nil {
			return err
		}
		if len(regions) > 0 && !slices.ContainsFunc(regions, func(r survivalStatus) bool { return !holds(r) }) {
			return nil
		}
		return errors.Join(fmt.Errorf("status has %+v", regions), bench.Sleep(ctx, 2*time.Second)) // Each reading starts a process.
	})
}

func (p *player) awaitProtected(ctx context.Context) error {
	return p.awaitRegions(ctx, "each region has its slots, and the deployment survives a region", func(r survivalStatus) bool {
		return r.Survival.Survives && r.Slots[slot.Active] == slot.Count/len(p.d.All())
	})
}

// forEachAccount concurrently uses each buyer and each merchant once. The pairs cover every route between the regions.
func (p *player) forEachAccount(ctx context.Context, use func(ctx context.Context, buyer, merchant string) error) error {
	group, ctx := errgroup.WithContext(ctx)
	ids := p.accounts()
	for i, buyer := range ids {
		group.Go(func() error { return use(ctx, buyer, ids[(i+accountsPerRegion/2)%len(ids)]) })
	}
	return group.Wait()
}

// answerIn repeats an order in one region until it has an outcome.
func (p *player) answerIn(ctx context.Context, region string, o *order) (value history.Value, _ error) {
	err := p.await(ctx, rightAnswers, func() (err error) {
		if value, err = p.attempt(ctx, "during the outage", o, p.indexOf(region), o.send); err != nil {
			return fmt.Errorf("%s in %s: %w", o.Key, region, err)
		}
		return nil
	})
	return value, err
}

func (p *player) requireAnswer(ctx context.Context, region string, o *order, want history.Value) error {
	got, err := p.answerIn(ctx, region, o)
	if err == nil && got != want {
		return &Violation{rightAnswers, fmt.Errorf("%s is %s in %s, want %s", o.Key, got, region, want)}
	}
	return err
}

// addOrder is newOrder for a caller that does not hold mu.
func (p *player) addOrder(kind protocol, buyer, merchant string, amount int64) *order {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.newOrder(kind, buyer, merchant, amount)
}

// useEveryRoute sends each kind of request in turn.
func (p *player) useEveryRoute(ctx context.Context, region, buyer, merchant string) error {
	const amount = 100
	paid, opened := p.newPayment(buyer, merchant, 2*amount), p.newOpening(slot.Of(buyer)%len(p.shops))
	if err := p.requireAnswer(ctx, region, paid, history.Committed); err != nil {
		return err
	}
	p.mu.Lock()
	accepted := []*order{
		p.newReturn(refund, paid, amount), p.newReturn(reversal, paid, amount),
		p.newOrder(deposit, buyer, merchant, amount), p.newOrder(withdrawal, buyer, merchant, amount), p.newOrder(topUp, buyer, merchant, amount),
		opened, p.newOrder(bill, opened.from, merchant, opened.amount),
	}
	refused := []*order{p.newOrder(payment, buyer, merchant, unaffordable), p.newOrder(withdrawal, buyer, merchant, unaffordable)}
	p.mu.Unlock()
	for want, orders := range map[history.Value][]*order{history.Committed: accepted, history.Aborted: refused} {
		for _, o := range orders {
			if err := p.requireAnswer(ctx, region, o, want); err != nil {
				return err
			}
		}
	}
	if err := p.await(ctx, "an article is sold by card", func() error { // A reservation can expire on a slow machine.
		value, err := p.answerIn(ctx, region, p.addOrder(cardSale, buyer, merchant, amount))
		return errors.Join(err, need(value == history.Committed, "%s has sold nothing", merchant))
	}); err != nil {
		return err
	}
	return p.requireReadable(ctx, region, paid)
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

func (r *run) openOrder(ctx context.Context, o *order, region int) (history.Value, error) {
	return r.postToShop(ctx, o, r.shopURL(region)+"/accounts", checkout.Account{Kind: "buyer", ID: o.from, Balance: o.amount})
}

// newOpening makes the opening of a buyer in one of a region's initial slots.
func (p *player) newOpening(region int) *order {
	p.mu.Lock()
	defer p.mu.Unlock()
	for n := 0; ; n++ {
		if id := fmt.Sprint("new", len(p.orders), "x", n); slot.Of(id)%len(p.shops) == region {
			checkout.Account{Kind: "buyer", ID: id}.AddOpening(p.opening)
			return p.newOrder(accountOpening, id, id, 100+int64(n%2)) // The amount selects the first region to be asked.
		}
	}
}

// openBuyers is a client that opens buyers. Each spends its whole balance.
func (p *player) openBuyers(ctx context.Context) {
	for n, merchants := 0, p.accounts(); ctx.Err() == nil; n++ {
		if o := p.newOpening(n % len(p.shops)); p.sendUntilAnswered(ctx, o) == history.Committed {
			p.count(countOf(accountOpening))
			p.sendUntilAnswered(ctx, p.addOrder(bill, o.from, merchants[n%len(merchants)], o.amount))
		}
	}
}

// compareSurvivor checks the survivor's money and payouts during the outage. The load must have stopped.
// It repeats no answered request, because a repeat would replace a lost commit.
func (p *player) compareSurvivor(ctx context.Context, region string) error {
	for _, o := range p.orders {
		if !slices.ContainsFunc(o.Answers, func(a check.Answer) bool { return a.Value != history.None }) {
			if _, err := p.answerIn(ctx, region, o); err != nil {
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
		if err := errors.Join(p.addShopBalances(ctx, i, all), p.addBooks(ctx, i, all)); err != nil {
			return err
		}
		money := e.Check()
		return need(money.Count == 0, "%d amounts differ: %q", money.Count, money.Violations)
	}); err != nil {
		return err
	}
	for _, home := range p.d.All() {
		merchant := home.Accounts[p.payoutRounds]
		o := p.addOrder(payout, merchant, merchant, 0)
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
