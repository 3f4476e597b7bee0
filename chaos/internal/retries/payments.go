package retries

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
	process "github.com/lockstep-tx/lockstep/coordinator/bench/proc"
)

// In the payment service, each wallet's id names a buyer, a merchant and that merchant's article.
var (
	payment = protocol{"payment", false, (*run).payOrder, func(o *order) map[string]int64 {
		effects := o.asPayment().Effects()
		effects[booked+o.to], effects[announced+o.to] = o.amount, o.amount
		return effects
	}}
	refund = protocol{"refund", false, (*run).refundOrder, func(o *order) map[string]int64 {
		return map[string]int64{"buyer " + o.from: o.amount, "merchant " + o.to: -o.amount, booked + o.to: -o.amount, announced + o.to: -o.amount}
	}}
	deposit = protocol{"deposit", false, (*run).depositOrder, func(o *order) map[string]int64 {
		return map[string]int64{"buyer " + o.from: o.amount}
	}}
)

// protocols returns the protocols of new orders.
func (o Options) protocols() []protocol {
	if !o.payments() {
		return transactionProtocols
	}
	return append(slices.Clone(transactionProtocols), payment)
}

func (o Options) payments() bool { return o.HandoverSteps || !o.Brief && !o.DisksGone }

func (r *run) shopURL(region int) string { return "http://" + r.shops[region].Addr }

func (r *run) startShops(ctx context.Context) error {
	r.shops = make([]*proc.Node, len(r.d.Regions))
	addrs, err := process.FreeAddrs(2 * len(r.shops))
	keyFile := filepath.Join(r.Dir, "signing.pem")
	if err := errors.Join(err, writeSigningKey(keyFile)); err != nil {
		return err
	}
	gateways := addrs[len(r.shops):]
	for i, region := range r.d.Regions {
		name := "payments-" + region.Name
		if err := os.Mkdir(filepath.Join(r.Dir, name), 0o700); err != nil {
			return err
		}
		r.shops[i] = proc.NewNode(addrs[i], "http://"+addrs[i]+"/healthz", process.Spec{Name: name, Dir: r.Dir, Path: r.d.Program("lockstep-participants"),
			Args: []string{"payments", "--listen", addrs[i], "--gateway-listen", gateways[i], "--signing-key", keyFile,
				"--db", "sqlite:" + filepath.Join(r.Dir, name), "--coordinator", region.GRPC[0]}})
		r.closers = append(r.closers, r.shops[i].Close)
		if err := r.shops[i].Start(ctx); err != nil {
			return err
		}
	}
	if err := r.tool(ctx, "participant", "set", "payments", "--placement", "replicated", "--account-field", "account",
		"--endpoint", "east="+r.shopEndpoint(ctx, east)+",west="+r.shopEndpoint(ctx, west)); err != nil {
		return err
	}
	if err := r.tool(ctx, "participant", "set", "gateway", "--placement", "replicated", "--account-field", "account",
		"--endpoint", "east=http://"+gateways[east]+",west=http://"+gateways[west]); err != nil {
		return err
	}
	if err := r.openShops(ctx); err != nil {
		return err
	}
	return r.drained(ctx)
}

func accountsOf(id string) []checkout.Account {
	return []checkout.Account{{Kind: "buyer", ID: id, Balance: proc.Deposit}, {Kind: "merchant", ID: id}, {Kind: "article", ID: id, Balance: proc.Deposit}}
}

// openShops subscribes to the messages and opens the accounts.
func (r *run) openShops(ctx context.Context) error {
	if err := r.subscribe(ctx); err != nil {
		return err
	}
	for i, region := range r.d.All() {
		for _, id := range region.Accounts {
			for _, account := range accountsOf(id) {
				if err := eventually(ctx, func() error { return r.call(ctx, r.shopURL(i)+"/accounts", nil, account, nil) }); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// newRefunds makes a partial refund of each paid order that has none yet.
func (r *run) newRefunds() {
	for _, paid := range r.orders {
		if paid.name == payment.name && paid.paymentID != "" && !paid.refunded {
			paid.refunded = true
			r.newOrder(refund, paid.from, paid.to, (paid.amount+1)/2).paymentID = paid.paymentID
		}
	}
}

// number is the order's key without its hash tag.
func (o *order) number() string { return o.Key[strings.IndexByte(o.Key, '}')+1:] }

func (o *order) asPayment() checkout.Order {
	return checkout.Order{Merchant: o.to, Number: o.number(), Buyer: o.from, Article: o.to, Amount: o.amount}
}

func (r *run) payOrder(ctx context.Context, o *order, region int) (history.Value, error) {
	return r.postToShop(ctx, o, r.shopURL(region)+"/v1/payments", o.asPayment())
}

func (r *run) refundOrder(ctx context.Context, o *order, region int) (history.Value, error) {
	return r.postToShop(ctx, o, r.shopURL(region)+"/v1/payments/"+o.paymentID+"/refunds", map[string]any{"refund_no": o.number(), "amount": o.amount})
}

func (r *run) depositOrder(ctx context.Context, o *order, region int) (history.Value, error) {
	return r.postToShop(ctx, o, r.shopURL(region)+"/accounts/deposits", map[string]any{"kind": "buyer", "id": o.from, "deposit_no": o.number(), "amount": o.amount})
}

func (r *run) postToShop(ctx context.Context, o *order, url string, body any) (history.Value, error) {
	response, err := r.http.Call(ctx, url, http.Header{"Idempotency-Key": {o.number()}, "Prefer": {"wait=2"}}, body)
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
func (r *run) addShopBalances(ctx context.Context, region int, into map[string]int64) error {
	balances, err := r.http.Balances(ctx, r.shopURL(region))
	for name, balance := range balances {
		if !strings.HasPrefix(name, "paid by ") {
			into[name] = balance
		}
	}
	return err
}
