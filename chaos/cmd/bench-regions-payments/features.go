package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockstep-tx/lockstep/chaos/internal/bench"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/chaos/proc"
)

const (
	cardSettings = `"zone":"UTC","channels":{"card":{"currencies":["CNY"]}}`
	// No rule matches, so each payment evaluates all five. Two of them need the payer's history.
	riskSettings = `,"lists":{"blocked":["mallory"]},"risk":[
		{"name":"blocked","when":"payer in lists.blocked","action":"deny"},
		{"name":"large","when":"amount > 1000000","action":"challenge"},
		{"name":"abroad","when":"country == 'AQ' && currency != 'CNY'","action":"challenge"},
		{"name":"frequent","when":"payer_count_1m > 10000","action":"deny"},
		{"name":"daily","when":"payer_amount_24h > 100000000","action":"deny"}]`
)

// platform is a payment service with simulated channels, and its subscriber.
type platform struct {
	*shop
	http       bench.HTTP
	merchants  *merchants
	subscriber string
	events     sync.Map
	received   atomic.Int64
}

// ServeHTTP counts distinct messages about payments.
func (p *platform) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var message struct{ ID, Type string }
	if err := json.NewDecoder(r.Body).Decode(&message); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
	} else if _, repeated := p.events.LoadOrStore(message.ID, true); !repeated && message.Type == "payment.paid" {
		p.received.Add(1)
	}
}

func (b *benchmark) features(ctx context.Context) (err error) {
	p := &platform{http: bench.NewHTTP(nil)}
	subscriber := httptest.NewServer(p)
	defer subscriber.Close()
	p.subscriber = subscriber.URL
	dir, err := os.MkdirTemp(b.Dir, "bench-channels-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if p.merchants, err = startChannels(ctx, b.Bin, dir); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, p.merchants.simulator.Stop()) }()
	return b.withService(ctx, b.Bin, proc.JoinedPayments(p.merchants.nextRegion), b.Clients, func(s *shop) error {
		p.shop = s
		return b.compareFeatures(ctx, p)
	})
}

// compareFeatures orders its rounds symmetrically, so that the growing tables favor no side.
func (b *benchmark) compareFeatures(ctx context.Context, p *platform) error {
	windows := map[string]bench.Window{}
	for _, kind := range []string{"plain", "featured", "card", "card", "featured", "plain"} {
		if err := p.configure(ctx, kind == "featured"); err != nil {
			return err
		}
		load := p.client.Workload(checkout.Merchants)
		if kind == "card" {
			load = bench.Workload{Operation: p.merchants.payByCard, Replicated: func(ctx context.Context) error {
				return p.await(ctx, func(s checkout.Books) bool { return s.Payments["paid"] == p.merchants.paid.Load() })
			}}
		}
		w, err := load.Run(ctx, b.Clients, b.Duration)
		if err != nil {
			return fmt.Errorf("%s: %w", kind, err)
		}
		windows[kind] = windows[kind].Add(w)
		ended, featured := time.Now(), int64(windows["featured"].Count())
		err = p.await(ctx, func(s checkout.Books) bool {
			return s.Unbooked == 0 && s.Balances["fees"]["CNY"] == featured*checkout.Price/100 && p.received.Load() == featured && len(s.Faults) == 0 &&
				s.Spent() == p.client.Sold()*checkout.Price
		})
		if err != nil {
			return fmt.Errorf("%s, with %d of %d messages: %w", kind, p.received.Load(), featured, err)
		}
		fmt.Printf("%s: %s; all booked and delivered %.1f s later\n", kind, w, time.Since(ended).Seconds())
	}
	plain := windows["plain"].PerSecond()
	b.targets.AtLeast("balance payments with a fee, five risk rules and a subscriber, against none", "%.2f", windows["featured"].PerSecond()/plain, 0.7)
	b.targets.AtLeast("card payments against balance payments", "%.2f", windows["card"].PerSecond()/plain, 0.3)
	return p.checkReports(ctx, int64(windows["featured"].Count())*checkout.Price/100)
}

// checkReports compares each region's daily report with the answers. Everything must be booked.
func (p *platform) checkReports(ctx context.Context, fees int64) error {
	want := p.client.Totals()
	want.Fees = fees
	want.Channels = p.merchants.paid.Load() * checkout.Price
	want.Merchants += want.Channels - fees
	for _, base := range participantURLs(p.Deployment) {
		if err := checkout.CheckReport(ctx, p.http, base, time.Now().UTC().Format(time.DateOnly), want); errors.Is(err, checkout.ErrNoReport) {
			fmt.Println("not checked:", err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

// configure sets or removes a fee of 1%, the rules and the subscriber. It tells each region, so that neither uses cached settings.
func (p *platform) configure(ctx context.Context, featured bool) error {
	settings, fee := cardSettings, 0
	if featured {
		settings += riskSettings + fmt.Sprintf(`,"subscribers":{"points":{"url":%q}}`, p.subscriber)
		fee = 100
	}
	documents := map[string]string{"/settings": "{" + settings + "}"}
	for n := range checkout.Merchants {
		documents["/merchants/"+checkout.MerchantID(n)] = fmt.Sprintf(`{"currency":"CNY","public_keys":[%q],"fee":{"basis_points":%d}}`, p.merchants.publicKey, fee)
	}
	for _, base := range participantURLs(p.Deployment) {
		for path, body := range documents {
			if response, err := p.http.Send(ctx, http.MethodPut, base+path, "", body); err != nil || response.Status != http.StatusOK {
				return errors.Join(fmt.Errorf("PUT %s: %s", path, response), err)
			}
		}
	}
	return nil
}
