package schedules

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

// This file has the requests that Schedule.AllRequests adds to the load, except for payouts.

var (
	// A reversal's amount is the rest of its payment.
	reversal = protocol{"reversal", false, (*player).reverseOrder, refund.effects}
	topUp    = protocol{"top-up", false, (*player).topUpOrder, func(o *order) map[string]int64 {
		return map[string]int64{"buyer " + o.from: o.amount, toppedUp + o.from: o.amount}
	}}
	withdrawal = protocol{"withdrawal", false, (*player).withdrawOrder, func(o *order) map[string]int64 {
		return map[string]int64{"buyer " + o.from: -o.amount}
	}}
	// A bill is a balance payment without articles.
	bill = protocol{"bill", false, (*player).payBill, func(o *order) map[string]int64 {
		return map[string]int64{"buyer " + o.from: -o.amount, "merchant " + o.to: o.amount, booked + o.to: o.amount, announced + o.to: o.amount}
	}}
	// A cardSale reserves an article, and pays that reservation by card.
	cardSale = protocol{"card sale", false, (*player).sellByCard, func(o *order) map[string]int64 {
		return map[string]int64{"article " + o.to: -1, booked + o.to: o.amount, announced + o.to: o.amount}
	}}
)

const (
	// slowAmount marks the requests whose first attempt times out. No other request has it.
	slowAmount = 333
	// timedOut counts those that were committed.
	timedOut = "commits after a timed-out first attempt"
	// firstAttemptFailed is what PostgreSQL logs for each try of such an attempt.
	firstAttemptFailed = "ERROR:  first attempt"
)

func (p *player) reverseOrder(ctx context.Context, o *order, region int) (history.Value, error) {
	return p.postToShop(ctx, o, p.shopURL(region)+"/v1/reversals", map[string]any{"merchant": o.to, "order_no": o.reverses, "reversal_no": o.number()})
}

func (p *player) withdrawOrder(ctx context.Context, o *order, region int) (history.Value, error) {
	return p.postToShop(ctx, o, p.shopURL(region)+"/accounts/withdrawals", map[string]any{"kind": "buyer", "id": o.from, "withdrawal_no": o.number(), "amount": o.amount})
}

func (p *player) payBill(ctx context.Context, o *order, region int) (history.Value, error) {
	return p.postToShop(ctx, o, p.shopURL(region)+"/v1/payments", map[string]any{"merchant": o.to, "order_no": o.number(), "buyer": o.from, "amount": o.amount})
}

// sellByCard is refused if the reservation expires first. Its stock then returns without a request.
func (p *player) sellByCard(ctx context.Context, o *order, region int) (history.Value, error) {
	const reservationSeconds = 20
	reservation := map[string]any{"merchant": o.to, "order_no": o.number(), "items": []any{map[string]any{"sku": o.to, "n": 1}}, "ttl_seconds": reservationSeconds}
	if value, err := p.postToShop(ctx, o, p.shopURL(region)+"/v1/orders", reservation); value != history.Committed || err != nil {
		return value, err
	}
	return p.payByCard(ctx, o, region, "order", o.paymentID)
}

// topUpOrder is a card payment to the merchant o.to that credits the buyer o.from.
func (p *player) topUpOrder(ctx context.Context, o *order, region int) (history.Value, error) {
	return p.payByCard(ctx, o, region, "top_up", o.from)
}

// payByCard sends a signed payment with one further field.
func (p *player) payByCard(ctx context.Context, o *order, region int, field, value string) (history.Value, error) {
	const path = "/v1/payments"
	body, err := json.Marshal(map[string]any{"order_no": o.number(), "method": "card", "card_token": "4111111111111111", "amount": o.amount, "currency": "CNY", field: value})
	address, ok := p.public.Load(p.shops[region].Addr)
	if err := errors.Join(err, need(ok, "%s has no public address", p.shops[region].Name)); err != nil {
		return history.None, err
	}
	now := strconv.FormatInt(time.Now().Unix(), 10)
	signature := ed25519.Sign(signingKey, []byte(strings.Join([]string{o.to, now, http.MethodPost, path, string(body)}, "\n")))
	header := http.Header{"Lockstep-Merchant": {o.to}, "Lockstep-Timestamp": {now}, "Lockstep-Signature": {base64.StdEncoding.EncodeToString(signature)}}
	if p.ClientWaitSeconds > 0 {
		header.Set("Prefer", p.waitPreference())
	}
	return checkout.Outcome(p.http.Call(ctx, fmt.Sprint("http://", address, path), header, json.RawMessage(body)))
}

// withChannels starts the channel simulator and connects each process of a service to it.
func (p *player) withChannels(ctx context.Context, service proc.Service, regions int) (proc.Service, error) {
	addrs, err := local.FreeAddrs(regions)
	if err != nil {
		return service, err
	}
	// The simulator's cards send no callbacks, so all regions can share one channels file.
	simulator := proc.NewNode("", "", local.Spec{Name: "simulator", Dir: p.Dir, Path: filepath.Join(p.Bin, "lockstep-participants"),
		Args: []string{"simulate-channels", "--dir", p.Dir, "--service", "http://" + addrs[0]}})
	p.closers = append(p.closers, simulator.Close)
	if err := simulator.Launch(); err != nil {
		return service, err
	}
	var started atomic.Int32
	args := service.Args
	service.Args = func(listen, db, coordinator string) []string {
		public := addrs[started.Add(1)-1]
		p.public.Store(listen, public)
		return append(args(listen, db, coordinator), "--public-listen", public, "--channels", filepath.Join(p.Dir, "channels.yaml"))
	}
	return service, p.retry(ctx, func() error {
		log, err := os.ReadFile(simulator.Log())
		return errors.Join(err, need(strings.Contains(string(log), "ready"), "the channel simulator has not started: %s", log))
	})
}

// allowTopUps gives every merchant the suite's key. It tells each region, so that none uses a cached merchant.
func (p *player) allowTopUps(ctx context.Context) error {
	der, err := x509.MarshalPKIXPublicKey(signingKey.Public())
	if err != nil {
		return err
	}
	merchant := fmt.Sprintf(`{"currency":"CNY","top_ups":true,"public_keys":[%q]}`, base64.StdEncoding.EncodeToString(der))
	for _, id := range p.accounts() {
		if err := p.putEverywhere(ctx, "/merchants/"+id, merchant); err != nil {
			return err
		}
	}
	return nil
}

// failFirstAttempts makes every region fail a buyer's try of slowAmount until its transaction times out. It lets further attempts pass.
func (p *player) failFirstAttempts(ctx context.Context) (err error) {
	for _, region := range p.d.All() {
		err = errors.Join(err, bench.Query(ctx, region.DB, fmt.Sprintf(`DO $do$ BEGIN
			CREATE OR REPLACE FUNCTION fail_first() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'first attempt'; END$$;
			CREATE OR REPLACE TRIGGER fail_first BEFORE INSERT ON lockstep_entry FOR EACH ROW
			WHEN (NEW.gid LIKE '%%-0' AND NEW.state = 'pending' AND NEW.account LIKE 'buyer:%%' AND abs(NEW.amount) = %d) EXECUTE FUNCTION fail_first();
			END $do$`, slowAmount), nil, nil))
	}
	return err
}

// slowClients each send one request of slowAmount, between accounts of random regions. Its timeout takes half a minute.
func (p *player) slowClients() (each []func(context.Context)) {
	random, ids := rand.New(rand.NewPCG(p.Seed, uint64(len(p.orders)))), p.accounts()
	for _, kind := range []protocol{payment, deposit, refund, reversal} {
		buyer, merchant := ids[random.IntN(len(ids))], ids[random.IntN(len(ids))]
		each = append(each, func(ctx context.Context) {
			if p.sendSlow(ctx, kind, buyer, merchant) {
				p.count(timedOut)
			}
		})
	}
	return each
}

// sendSlow reports whether a request of slowAmount was committed. It first sends the requests that leave that amount to return.
func (p *player) sendSlow(ctx context.Context, kind protocol, buyer, merchant string) bool {
	commits := func(o *order) bool { return p.sendUntilAnswered(ctx, o) == history.Committed }
	if kind.name == payment.name || kind.name == deposit.name {
		return commits(p.newOrder(kind, buyer, merchant, slowAmount))
	}
	paid := p.newPayment(buyer, merchant, slowAmount+1)
	return commits(paid) && commits(p.newReturn(refund, paid, 1)) && commits(p.newReturn(kind, paid, slowAmount))
}

// failedFirstAttempts counts the tries that failFirstAttempts has failed on the regions' current servers.
func (p *player) failedFirstAttempts() (n int, _ error) {
	for _, region := range p.d.All() {
		log, err := os.ReadFile(region.Database.Log())
		if err != nil {
			return 0, err
		}
		n += strings.Count(string(log), firstAttemptFailed)
	}
	return n, nil
}

// awaitAllRequests waits until the load has committed each kind of request, and a first attempt has failed.
func (p *player) awaitAllRequests(ctx context.Context) error {
	return p.await(ctx, "every kind of request succeeds", func() error {
		failed, err := p.failedFirstAttempts()
		for _, name := range []string{countOf(deposit), countOf(topUp), countOf(reversal), countOf(withdrawal), countOf(bill), countOf(cardSale), timedOut} {
			err = errors.Join(err, need(p.counted(name) > 0, "no %s", name))
		}
		return errors.Join(err, need(failed > 0, "no first attempt has failed"))
	})
}
