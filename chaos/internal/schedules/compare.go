package schedules

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/check"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// expectAccount records the opening balances of an id's buyer, merchant and article.
func (p *player) expectAccount(id string) {
	for _, account := range accountsOf(id) {
		account.AddOpening(p.opening)
	}
	p.opening[booked+id] = 0
	p.opening[announced+id] = 0
	if p.AllRequests {
		p.opening[paidOut+id], p.opening[toppedUp+id] = 0, 0
	}
}

// expectBuyer names a new buyer in one of a region's initial slots, and records its opening balance.
func (p *player) expectBuyer(region int, balance int64) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	for n := 0; ; n++ {
		if id := fmt.Sprint("new", len(p.opening), "x", n); slot.Of(id)%len(p.shops) == region {
			checkout.Account{Kind: "buyer", ID: id, Balance: balance}.AddOpening(p.opening)
			return id
		}
	}
}

func (p *player) evidence() check.Retries {
	e := check.Retries{Opening: p.opening, Balances: map[string]map[string]int64{}}
	for _, o := range p.orders {
		e.Requests = append(e.Requests, o.Request)
	}
	return e
}

// compare waits until every region has the money that follows from all answers so far. It then runs the product's own comparisons.
// While a balance is wrong, drift verify must not succeed.
func (p *player) compare(ctx context.Context) (money check.Result, _ error) {
	p.say("comparing the regions")
	e := p.evidence()
	if money = e.Check(); money.Count > 0 { // Waiting cannot resolve contradictory answers.
		return money, &Violation{"each request has one outcome", errors.New(money.Violations[0])}
	}
	p.closing = e.Balances
	var untrue *Violation
	if err := p.await(ctx, "balances, books and messages match the clients' answers", func() (err error) {
		for i, region := range p.d.All() {
			all := map[string]int64{}
			e.Balances[region.Name] = all
			err = errors.Join(err, p.addMoney(ctx, i, all))
		}
		if money = e.Check(); p.usesWallets() { // They have drained, so a wrong amount is final.
			return err
		}
		for i := range p.shops { // The service compares its orders with its balances.
			err = errors.Join(err, checkout.Audit(ctx, p.http, p.shopURL(i)))
		}
		if len(wrongBalances(e, p.orders)) > 0 {
			if untrue = p.falseSuccess(ctx); untrue != nil {
				return nil // It is returned below.
			}
		}
		return errors.Join(err, need(money.Count == 0, "%d amounts differ", money.Count))
	}); err != nil {
		return money, err
	}
	if untrue != nil {
		return money, untrue
	}
	if !p.usesWallets() {
		if err := p.awaitReports(ctx, totalsOf(p.opening, p.orders)); err != nil {
			return money, err
		}
	}
	if err := p.awaitFinished(ctx); err != nil {
		return money, err
	}
	return money, p.await(ctx, "the regions are equal", func() error {
		return errors.Join(p.verifyRegions(ctx), p.verifyDrift(ctx))
	})
}

func (p *player) verifyDrift(ctx context.Context) error {
	args := append([]string{"drift", "verify"}, scanAll...)
	if p.keepFinished > 0 { // The scan must stay within the retention.
		args = append(args, "--since", (p.keepFinished * 4 / 5).String())
	}
	if p.hasStanding(deadParticipant) {
		args = append(args, "--exclude-participant", retired)
	}
	return p.command(ctx, args...)
}

var scanFinished = regexp.MustCompile(`(?m)^lockstep_drift_scan_finished_timestamp_seconds\S* (\S+)`)

func (p *player) scannedSince(ctx context.Context, since time.Time) error {
	if p.hasStanding(deadParticipant) {
		return p.scannedRestSince(ctx, since)
	}
	for region := range p.shops {
		_, metrics, err := p.roundTrip(ctx, p.adminURL(region, "/metrics"), nil, nil)
		if err != nil {
			return err
		}
		if match := scanFinished.FindSubmatch(metrics); match != nil {
			if at, err := strconv.ParseFloat(string(match[1]), 64); err != nil || at > float64(since.Unix()) {
				return err
			}
		}
	}
	return fmt.Errorf("no coordinator reports a scan after %s", since.Format(time.TimeOnly))
}
