package retries

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/history"
	"github.com/lockstep-tx/lockstep/chaos/proc"
	process "github.com/lockstep-tx/lockstep/coordinator/bench/proc"
)

// In the payment service, each wallet's id names a buyer, a merchant and that merchant's article.
var (
	payment = protocol{"payment", false, (*run).payOrder, func(o *order) map[string]int64 {
		return map[string]int64{"buyer " + o.from: -o.amount, "merchant " + o.to: o.amount, "article " + o.to: -1, booked + o.to: o.amount, announced + o.to: o.amount}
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

// openShops subscribes to the messages and opens the accounts.
func (r *run) openShops(ctx context.Context) error {
	if err := r.subscribe(ctx); err != nil {
		return err
	}
	for i, region := range r.d.All() {
		for _, id := range region.Accounts {
			for kind, balance := range map[string]int64{"buyer": proc.Deposit, "merchant": 0, "article": proc.Deposit} {
				account := map[string]any{"kind": kind, "id": id, "balance": balance}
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

func (r *run) payOrder(ctx context.Context, o *order, region int) (history.Value, error) {
	return r.postToShop(ctx, o, r.shopURL(region)+"/v1/payments", map[string]any{
		"merchant": o.to, "order_no": o.number(), "buyer": o.from, "amount": o.amount, "items": []any{map[string]any{"sku": o.to, "n": 1}}})
}

func (r *run) refundOrder(ctx context.Context, o *order, region int) (history.Value, error) {
	return r.postToShop(ctx, o, r.shopURL(region)+"/v1/payments/"+o.paymentID+"/refunds", map[string]any{"refund_no": o.number(), "amount": o.amount})
}

func (r *run) depositOrder(ctx context.Context, o *order, region int) (history.Value, error) {
	return r.postToShop(ctx, o, r.shopURL(region)+"/accounts/deposits", map[string]any{"kind": "buyer", "id": o.from, "deposit_no": o.number(), "amount": o.amount})
}

func (r *run) postToShop(ctx context.Context, o *order, url string, body any) (history.Value, error) {
	status, raw, err := r.roundTrip(ctx, url, http.Header{"Idempotency-Key": {o.number()}, "Prefer": {"wait=2"}}, body)
	value, err := outcomeOf(status, raw, err)
	if status == http.StatusOK && err == nil && o.paymentID == "" {
		err = json.Unmarshal(raw, &struct{ ID *string }{&o.paymentID})
	}
	return value, err
}

// outcomeOf interprets an answer of the payment service.
func outcomeOf(status int, raw []byte, err error) (history.Value, error) {
	switch {
	case err != nil:
		return history.None, err
	case status == http.StatusOK, status == http.StatusNoContent:
		return history.Committed, nil
	case status == http.StatusUnprocessableEntity:
		return history.Aborted, nil
	case status/100 == 4:
		return history.None, fmt.Errorf("%w: %d: %s", errRejected, status, raw)
	}
	return history.None, fmt.Errorf("%d: %s", status, raw)
}

// addShopBalances adds the available and held amounts of a region's buyers, merchants and articles.
func (r *run) addShopBalances(ctx context.Context, region int, into map[string]int64) error {
	var shop struct{ Balances map[string]int64 }
	err := r.call(ctx, r.shopURL(region)+"/balances", nil, nil, &shop)
	for name, balance := range shop.Balances {
		if !strings.HasPrefix(name, "paid by ") {
			into[name] = balance
		}
	}
	return err
}
