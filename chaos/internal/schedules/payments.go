package schedules

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/internal/checkout"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

// In the payment service, each wallet's id names a buyer, a merchant and that merchant's article.
var (
	payment = protocol{"payment", false, (*player).payOrder, func(o *order) map[string]int64 {
		effects := o.asPayment().Effects()
		effects[booked+o.to], effects[announced+o.to] = o.amount, o.amount
		return effects
	}}
	refund = protocol{"refund", false, (*player).refundOrder, func(o *order) map[string]int64 {
		return map[string]int64{"buyer " + o.from: o.amount, "merchant " + o.to: -o.amount, booked + o.to: -o.amount, announced + o.to: -o.amount}
	}}
	deposit = protocol{"deposit", false, (*player).depositOrder, func(o *order) map[string]int64 {
		return map[string]int64{"buyer " + o.from: o.amount}
	}}
)

// protocols returns the protocols of new orders.
func (s Schedule) protocols() []protocol {
	if !s.hasService() {
		return transactionProtocols
	}
	return append(slices.Clone(transactionProtocols), payment)
}

func (p *player) shopURL(region int) string { return "http://" + p.shops[region].Addr }

func (p *player) startShops(ctx context.Context) error {
	p.shops = make([]*proc.Node, len(p.d.Regions))
	addrs, err := local.FreeAddrs(2 * len(p.shops))
	keyFile := filepath.Join(p.Dir, "signing.pem")
	if err := errors.Join(err, writeSigningKey(keyFile)); err != nil {
		return err
	}
	gateways := addrs[len(p.shops):]
	for i, region := range p.d.Regions {
		name := "payments-" + region.Name
		if err := os.Mkdir(filepath.Join(p.Dir, name), 0o700); err != nil {
			return err
		}
		p.shops[i] = p.d.Node(name, local.Participants("payments", "sqlite:"+filepath.Join(p.Dir, name), addrs[i]).
			With("--gateway-listen", gateways[i], "--signing-key", keyFile, "--coordinator", region.GRPC[0]))
		p.closers = append(p.closers, p.shops[i].Close)
		if err := p.shops[i].Start(ctx); err != nil {
			return err
		}
	}
	if err := p.command(ctx, "participant", "set", "payments", "--placement", "replicated", "--account-field", "account",
		"--endpoint", "east="+p.shopEndpoint(ctx, east)+",west="+p.shopEndpoint(ctx, west)); err != nil {
		return err
	}
	if err := p.command(ctx, "participant", "set", "gateway", "--placement", "replicated", "--account-field", "account",
		"--endpoint", "east=http://"+gateways[east]+",west=http://"+gateways[west]); err != nil {
		return err
	}
	if err := p.openShops(ctx); err != nil {
		return err
	}
	return p.drained(ctx)
}

func accountsOf(id string) []checkout.Account {
	return []checkout.Account{{Kind: "buyer", ID: id, Balance: proc.Deposit}, {Kind: "merchant", ID: id}, {Kind: "article", ID: id, Balance: proc.Deposit}}
}

// openShops subscribes to the messages and opens the accounts.
func (p *player) openShops(ctx context.Context) error {
	if err := p.subscribe(ctx); err != nil {
		return err
	}
	for i, region := range p.d.All() {
		for _, id := range region.Accounts {
			for _, account := range accountsOf(id) {
				if err := p.retry(ctx, func() error { return p.call(ctx, p.shopURL(i)+"/accounts", nil, account, nil) }); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// newRefunds makes a partial refund of each paid order that has none yet.
func (p *player) newRefunds() {
	for _, paid := range p.orders {
		if paid.name == payment.name && paid.paymentID != "" && paid.returned == 0 {
			p.newReturn(refund, paid, (paid.amount+1)/2)
		}
	}
}

// number is the order's key without its hash tag.
func (o *order) number() string { return o.Key[strings.IndexByte(o.Key, '}')+1:] }

func (o *order) asPayment() checkout.Order {
	return checkout.Order{Merchant: o.to, Number: o.number(), Buyer: o.from, Article: o.to, Amount: o.amount}
}

func (p *player) payOrder(ctx context.Context, o *order, region int) (history.Value, error) {
	return p.postToShop(ctx, o, p.shopURL(region)+"/v1/payments", o.asPayment())
}

func (p *player) refundOrder(ctx context.Context, o *order, region int) (history.Value, error) {
	return p.postToShop(ctx, o, p.shopURL(region)+"/v1/payments/"+o.paymentID+"/refunds", map[string]any{"refund_no": o.number(), "amount": o.amount})
}

func (p *player) depositOrder(ctx context.Context, o *order, region int) (history.Value, error) {
	return p.postToShop(ctx, o, p.shopURL(region)+"/accounts/deposits", map[string]any{"kind": "buyer", "id": o.from, "deposit_no": o.number(), "amount": o.amount})
}

func (p *player) postToShop(ctx context.Context, o *order, url string, body any) (history.Value, error) {
	response, err := p.http.Call(ctx, url, http.Header{"Idempotency-Key": {o.number()}, "Prefer": {p.waitPreference()}}, body)
	if o.hasReversal && err == nil && response.Status == http.StatusConflict && strings.Contains(string(response.Body), "/problems/reversed") {
		return history.Committed, nil // The reversal's own effects return the money.
	}
	value, err := checkout.Outcome(response, err)
	if response.Status == http.StatusOK && err == nil && o.paymentID == "" {
		err = json.Unmarshal(response.Body, &struct{ ID *string }{&o.paymentID})
	}
	return value, err
}

// addShopBalances adds the available and held amounts of a region's buyers, merchants and articles.
func (p *player) addShopBalances(ctx context.Context, region int, into map[string]int64) error {
	balances, err := p.http.Balances(ctx, p.shopURL(region))
	for name, balance := range balances {
		if !strings.HasPrefix(name, "paid by ") {
			into[name] = balance
		}
	}
	return err
}
