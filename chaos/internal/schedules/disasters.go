package schedules

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// This file has the faults that lose a region's disks, or two regions in turn. The load pauses until the failover, so that
// only the scripted payments are unreplicated. They come from a buyer of their own, whose balance is checked before any repeat.

// emptyDatabases replaces both databases of a region.
var emptyDatabases = []string{"DROP DATABASE journal WITH (FORCE)", "DROP DATABASE payments WITH (FORCE)", "CREATE DATABASE journal", "CREATE DATABASE payments"}

var windowStart = regexp.MustCompile(`LOST WINDOW: from about (\S+) until`)

// pauseLoad returns when the load has stopped and every region has all of it. resume may be called more than once.
func (p *player) pauseLoad(ctx context.Context) (resume func(), _ error) {
	p.sending.Lock()
	p.recorder.Step("clients paused: the suite prepares the fault")
	return sync.OnceFunc(p.sending.Unlock), p.await(ctx, "the regions replicate and book every payment", func() (err error) {
		for i := range p.shops {
			err = errors.Join(err, p.addBooks(ctx, i, map[string]int64{}), p.replicated(ctx, i))
		}
		return err
	})
}

// replicated fails while a region has open transactions, or events that another region lacks.
func (p *player) replicated(ctx context.Context, region int) error {
	var status struct {
		Open, Unpublished int
		Unacknowledged    map[string]int
	}
	err := p.call(ctx, p.adminURL(region, "/v1/region/status"), nil, nil, &status)
	for _, events := range status.Unacknowledged {
		status.Unpublished += events
	}
	return errors.Join(err, need(status.Open+status.Unpublished == 0, "%s: %+v", regionNames[region], status))
}

// newBuyer opens a buyer in a region that the load does not use.
func (p *player) newBuyer(ctx context.Context, region string) (id string, _ error) {
	id = p.expectBuyer(p.indexOf(region), proc.Deposit)
	return id, p.await(ctx, "a buyer is opened", func() error {
		return p.call(ctx, p.shopURL(p.indexOf(region))+"/accounts", nil, map[string]any{"kind": "buyer", "id": id, "balance": proc.Deposit}, nil)
	})
}

// stopReplication opens a buyer in a region, pauses the load and kills the region's Kafka. After an error the load is not paused.
func (p *player) stopReplication(ctx context.Context, region string) (buyer string, resume func(), err error) {
	if buyer, err = p.newBuyer(ctx, region); err != nil {
		return "", nil, err
	}
	if resume, err = p.pauseLoad(ctx); err != nil {
		resume()
		return "", nil, err
	}
	killBrokers(p.region(region))
	return buyer, resume, nil
}

func (p *player) newPayment(buyer, merchant string, amount int64) *order {
	return p.newOrder(payment, buyer, merchant, amount)
}

// refuseOverdraft repeats a payment that the buyer cannot afford in a region, for as long as operation runs.
func (p *player) refuseOverdraft(ctx context.Context, o *order, region string, operation func() error) error {
	done := make(chan error, 1)
	go func() { done <- operation() }()
	var violation error
	for {
		if value, err := p.attempt(ctx, p.outcome.Fault.Kind, o, p.indexOf(region), o.send); err == nil && value == history.Committed {
			violation = &Violation{"no buyer spends the same money twice", fmt.Errorf("%s was paid", o.Key)}
		}
		select {
		case err := <-done:
			return errors.Join(violation, err)
		case <-time.After(tick / 4):
		}
	}
}

// awaitBalance waits until a buyer has the same balance in every region.
func (p *player) awaitBalance(ctx context.Context, buyer string, want int64) error {
	return p.await(ctx, "every region has the buyer's balance", func() (err error) {
		for i := range p.shops {
			all := map[string]int64{}
			err = errors.Join(err, p.addShopBalances(ctx, i, all), need(all["buyer "+buyer] == want, "%s has %d in %s, want %d", buyer, all["buyer "+buyer], regionNames[i], want))
		}
		return err
	})
}

// loseAllDisks erases a region's etcd, journal and service database after it has acknowledged payments without Kafka.
// One payment never leaves the region, so the lost window must contain it. The others must survive.
func (p *player) loseAllDisks(ctx context.Context, f Fault) error {
	region := p.region(f.Region)
	buyer, resume, err := p.stopReplication(ctx, f.Region)
	if err != nil {
		return err
	}
	defer resume()
	lostAt := time.Now()
	if err := p.awaitCommit(ctx, "a region takes a local payment without Kafka", p.scriptedPayment(region.Accounts[0]), f.Region); err != nil {
		return err
	}
	survivor := p.region(f.To).Coordinators[0] // A restart must not move the lost window.
	survivor.Kill()
	if err := survivor.Start(ctx); err != nil {
		return err
	}
	pay := p.payPartly
	if p.MaxUnreplicatedAge != "" {
		pay = p.payBeyondTheBound
	}
	spent, err := pay(ctx, f, buyer)
	if err != nil {
		return err
	}
	var aborted *order
	if f.Aborted {
		aborted = p.newPayment(buyer, p.region(f.To).Accounts[0], 700)
		if err := failCalls(ctx, p.region(f.To), `NEW.state = 'posted' AND NEW.payload NOT LIKE '%"receipt"%'`); err != nil { // The order keeps its receipt.
			return err
		}
		if err := p.awaitCommit(ctx, "a payment is acknowledged before any of its confirms", aborted, f.Region); err != nil {
			return err
		}
	}
	if err := errors.Join(killRegion(region), os.RemoveAll(region.Coordinators[0].Data()), failCalls(ctx, p.region(f.To), "")); err != nil {
		return err
	}
	if err := p.failOver(ctx, f.Region, f.To, "block"); err != nil {
		return err
	}
	if f.Aborted {
		if err := p.await(ctx, "the operator aborts the payment in doubt", func() error {
			n, err := p.abortDoubts(ctx, f.To)
			return errors.Join(err, need(n > 0, "no transaction is in doubt"))
		}); err != nil {
			return err
		}
		p.effect("the operator aborted an acknowledged payment")
	}
	resume()
	if err := p.requireInLostWindow(ctx, lostAt, "region", "settle", "--from", f.Region, "--reason", "chaos", "--dry-run"); err != nil {
		return err
	}
	if err := p.restartRegion(ctx, region, emptyDatabases...); err != nil {
		return err
	}
	overdraft := p.newPayment(buyer, p.region(f.To).Accounts[0], proc.Deposit-spent+1)
	if err := p.refuseOverdraft(ctx, overdraft, f.To, func() error { return p.recoverRegion(ctx, f, "--disks-lost", "--confirm-region", f.Region) }); err != nil {
		return err
	}
	if err := p.requireRecovered(ctx, buyer, proc.Deposit-spent); err != nil || aborted == nil {
		return err
	}
	return p.requireUnpaid(ctx, aborted)
}

// requireUnpaid checks an order that was acknowledged, and is not debited. The client's repeat at the end of the scenario then pays it.
func (p *player) requireUnpaid(ctx context.Context, o *order) error {
	for i := range p.shops {
		var got struct{ State string }
		if err := p.await(ctx, "the aborted payment can be read", func() error {
			status, raw, err := p.roundTrip(ctx, p.shopURL(i)+"/v1/payments/"+o.paymentID, nil, nil)
			if err != nil || status == http.StatusNotFound {
				return err
			}
			return errors.Join(json.Unmarshal(raw, &got), need(status == http.StatusOK, "%d: %s", status, raw))
		}); err != nil {
			return err
		}
		if got.State == "paid" {
			return &Violation{"no order says paid unless its debit is posted", fmt.Errorf("%s does in %s", o.Key, regionNames[i])}
		}
	}
	return nil
}

// payPartly makes two payments to a merchant in the surviving region, which posts all of its branches of the first.
// Of the second it posts only the order's, so the failover's target rebuilds that commit.
func (p *player) payPartly(ctx context.Context, f Fault, buyer string) (spent int64, _ error) {
	survivor := p.region(f.To)
	// The service has transactions of its own while the load is paused, and the failing confirms also keep those open.
	const buyersHolds = "SELECT count(*) FROM lockstep_entry WHERE state = 'pending' AND gid IN (SELECT gid FROM lockstep_entry WHERE strpos(payload, $1) > 0)"
	awaitOpenHolds := func(want int64) error {
		return p.await(ctx, "the confirms reach the surviving region", func() error {
			var open int64
			err := bench.Query(ctx, survivor.DB, buyersHolds, []any{&open}, nil, buyer)
			return errors.Join(err, need(open == want, "%d holds are open, want %d", open, want))
		})
	}
	if err := p.awaitCommit(ctx, "a region takes a payment without Kafka", p.newPayment(buyer, survivor.Accounts[0], 100), f.Region); err != nil {
		return 0, err
	}
	if err := errors.Join(awaitOpenHolds(0), failCalls(ctx, survivor, "NEW.state = 'posted' AND (NEW.account LIKE 'merchant%' OR NEW.account LIKE 'article%')")); err != nil {
		return 0, err
	}
	if err := p.awaitCommit(ctx, "a payment is acknowledged before its confirms", p.newPayment(buyer, survivor.Accounts[0], 300), f.Region); err != nil {
		return 0, err
	}
	p.effect("%s acknowledged a payment of which %s has posted only the order's branch", f.Region, f.To)
	return 400, awaitOpenHolds(2)
}

// payBeyondTheBound makes a payment within the failing region, after that has exceeded --max-unreplicated-age.
func (p *player) payBeyondTheBound(ctx context.Context, f Fault, buyer string) (spent int64, _ error) {
	if err := p.await(ctx, "the region reports that it lags", func() error {
		var status struct{ Lagging string }
		err := p.call(ctx, p.adminURL(p.indexOf(f.Region), "/v1/region/status"), nil, nil, &status)
		return errors.Join(err, need(status.Lagging != "", "it does not"))
	}); err != nil {
		return 0, err
	}
	if err := bench.Sleep(ctx, 2*time.Second); err != nil { // The engine reads the bound every second.
		return 0, err
	}
	p.effect("%s exceeded --max-unreplicated-age", f.Region)
	return 400, p.awaitCommit(ctx, "a lagging region takes a payment", p.newPayment(buyer, p.region(f.Region).Accounts[0], 400), f.Region)
}

// requireInLostWindow checks the window that a command prints.
func (p *player) requireInLostWindow(ctx context.Context, lostAt time.Time, command ...string) error {
	out, err := p.output(ctx, command...)
	if err != nil {
		return err
	}
	// The payment follows lostAt, and the window is printed in whole seconds.
	if start := windowStart.FindStringSubmatch(out); start == nil || start[1] > lostAt.Add(time.Second).UTC().Format(time.RFC3339) {
		return &Violation{"the lost window contains every lost payment", fmt.Errorf("one was made at %s, but it prints:\n%s", lostAt.UTC(), out)}
	}
	return nil
}

// failOverTwice fails a region over with block, and its target to the third region with allow. The block must outlast the target's return.
func (p *player) failOverTwice(ctx context.Context, f Fault) error {
	first, second := p.region(f.Region), p.region(f.To)
	third := regionNames[slices.IndexFunc(regionNames, func(name string) bool { return name != f.Region && name != f.To })]
	buyer, resume, err := p.stopReplication(ctx, f.Region)
	if err != nil {
		return err
	}
	defer resume()
	if err := p.awaitCommit(ctx, "a buyer spends everything without Kafka", p.newPayment(buyer, first.Accounts[0], proc.Deposit), f.Region); err != nil {
		return err
	}
	if err := errors.Join(killRegion(first), p.failOver(ctx, f.Region, f.To, "block")); err != nil {
		return err
	}
	if err := errors.Join(killRegion(second), p.failOver(ctx, f.To, third, "allow", "--although-unsettled")); err != nil {
		return err
	}
	return p.refuseOverdraft(ctx, p.newPayment(buyer, p.region(third).Accounts[0], 1), third, func() error {
		if err := p.restartRegion(ctx, second); err != nil {
			return err
		}
		if err := p.await(ctx, f.To+" hands its slots back", func() error {
			out, err := p.output(ctx, "region", "status")
			return errors.Join(err, need(!strings.Contains(out, "slots from "+f.To) && strings.Contains(out, "slots from "+f.Region+" is block"), "it prints:\n%s", out))
		}); err != nil {
			return err
		}
		p.effect("the policy of %s has ended, and that of %s has not", f.To, f.Region)
		resume()
		if err := errors.Join(p.more(ctx, "the third region takes payments", 5, route(third, third)), p.restartRegion(ctx, first)); err != nil {
			return err
		}
		if err := p.recoverRegion(ctx, f); err != nil {
			return err
		}
		if err := p.recoverRegion(ctx, Fault{Region: f.To}); err != nil {
			return err
		}
		return p.requireRecovered(ctx, buyer, 0)
	})
}

// failOverAndBack fails a region over, and its target back to it while an unreplicated payment is not settled yet.
func (p *player) failOverAndBack(ctx context.Context, f Fault) error {
	const unsettled, amount = "must be posted", 200
	first, second := p.region(f.Region), p.region(f.To)
	buyer, resume, err := p.stopReplication(ctx, f.Region)
	if err != nil {
		return err
	}
	defer resume()
	if err := p.awaitCommit(ctx, "a region takes a payment without Kafka", p.newPayment(buyer, first.Accounts[0], amount), f.Region); err != nil {
		return err
	}
	if err := errors.Join(killRegion(first), p.failOver(ctx, f.Region, f.To, "block")); err != nil {
		return err
	}
	resume()
	if err := p.restartRegion(ctx, first); err != nil {
		return err
	}
	statusSays := func(want bool) error {
		out, err := p.output(ctx, "region", "status")
		return errors.Join(err, need(strings.Contains(out, unsettled) == want, "it prints:\n%s", out))
	}
	if err := p.await(ctx, "the status reports the unreplicated payment", func() error { return statusSays(true) }); err != nil {
		return err
	}
	p.effect("%s was killed while transactions of %s were not settled", f.To, f.Region)
	if err := errors.Join(killRegion(second), p.failOver(ctx, f.To, f.Region, "block", "--although-unsettled")); err != nil {
		return err
	}
	if err := p.restartRegion(ctx, second); err != nil {
		return err
	}
	if err := p.await(ctx, "the first region recovers", func() error {
		return p.command(ctx, recoveryOf(f.Region)...)
	}); err != nil {
		return err
	}
	if err := p.recoverRegion(ctx, Fault{Region: f.To}); err != nil {
		return err
	}
	return errors.Join(p.requireRecovered(ctx, buyer, proc.Deposit-amount), p.await(ctx, "the problem clears without a restart", func() error { return statusSays(false) }))
}
