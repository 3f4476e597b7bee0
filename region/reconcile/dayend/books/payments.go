// Package books is our side of a day-end reconciliation: the payments, the merchants' sums and the ledger's entries, read by
// SQL from the participants' tables, and acted on through their own interfaces.
//
// The law it keeps: it decides nothing. A payment is asked for, reversed and made through the payments' API, which the
// coordinator decides; an entry is reversed by the ledger's own reversal, and only one that no transaction has made.
//
// It is tested with the real participants' tables and handlers.
package books

import (
	"bytes"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/inventory"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/sqldb"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// Payments is our side of the business kind: the payments of one channel. What goes through another one is in another file, and
// would be reversed for not being in this one.
type Payments struct {
	DB      *sql.DB
	Dialect sqldb.Dialect
	// Channel is the mapping's. OnlyChannel says that payments that name none are its own.
	Channel     string
	OnlyChannel bool
	// API is the base URL of the payments' API; Client asks it.
	API    string
	Client *http.Client
}

var (
	_ dayend.Ours        = (*Payments)(nil)
	_ dayend.ByChannel   = (*Payments)(nil)
	_ dayend.Withdrawing = (*Payments)(nil)
)

func keyOf(s payment.Settled) string {
	if s.RefundNo != "" {
		return s.Payment + "/" + s.RefundNo
	}
	return s.Payment
}

// Each is dayend.Ours's. While a payment names no channel and nobody has said whose it is, there is no day to compare; nor while one
// names another channel than the only one.
func (p *Payments) Each(ctx context.Context, from, to int64, each func(*dayend.Row) error) error {
	if err := p.alone(ctx, from, to); err != nil {
		return err
	}
	var row dayend.Row
	own := func(s payment.Settled) error {
		row = dayend.Row{Key: keyOf(s), Amount: s.Amount, Currency: s.Currency, State: channelfile.Paid, AtMS: s.DecidedMS}
		return each(&row)
	}
	unnamed, nobodys := own, error(nil)
	if !p.OnlyChannel {
		unnamed = func(s payment.Settled) error { nobodys = p.nobodys(keyOf(s)); return nobodys }
	}
	err := payment.EachSettled(ctx, p.DB, p.Dialect, "", from, to, unnamed)
	if nobodys != nil {
		return nobodys
	}
	if err != nil || p.Channel == "" {
		return err
	}
	return payment.EachSettled(ctx, p.DB, p.Dialect, p.Channel, from, to, own)
}

func (p *Payments) alone(ctx context.Context, from, to int64) error {
	if !p.OnlyChannel || p.Channel == "" {
		return nil
	}
	others, err := p.Elsewhere(ctx, []string{p.Channel}, from, to)
	if err != nil || len(others) == 0 {
		return err
	}
	o := others[0]
	return &dayend.NotReadyError{Field: "only_channel", Stuck: true, Text: fmt.Sprintf("it says that there is no other channel than %s, and %d payments, such as %s, name %s: "+
		"correct their channel (UPDATE payment SET channel = …), or leave only_channel out of the mapping and reconcile %s too", p.Channel, o.Payments, o.One, o.Channel, o.Channel)}
}

// Elsewhere is dayend.ByChannel's.
func (p *Payments) Elsewhere(ctx context.Context, these []string, from, to int64) ([]payment.Through, error) {
	return payment.ThroughOthers(ctx, p.DB, p.Dialect, these, from, to)
}

func (p *Payments) nobodys(key string) error {
	return &dayend.NotReadyError{Field: "only_channel", Stuck: true, Text: fmt.Sprintf("%s names no channel, and the mapping does not say that %s is the only one: "+
		"set only_channel: true if it is; otherwise fill in payment.channel for existing payments and send it with new ones", key, p.Channel)}
}

// owns says whether a payment that names a channel, or none, is this one's.
func (p *Payments) owns(channel string) bool {
	if channel == "" {
		return p.OnlyChannel
	}
	return channel == p.Channel
}

var states = map[payment.State]channelfile.State{payment.Processing: channelfile.Open, payment.Paid: channelfile.Paid, payment.Refused: channelfile.Failed}

// Look is dayend.Ours's.
func (p *Payments) Look(ctx context.Context, keys []string) (map[string]dayend.Known, error) {
	found, err := payment.Look(ctx, p.DB, p.Dialect, keys)
	if err != nil {
		return nil, err
	}
	out := map[string]dayend.Known{}
	for key, k := range found {
		known := dayend.Known{Row: dayend.Row{Key: key, Amount: k.Amount, Currency: k.Currency, State: states[k.State], AtMS: k.DecidedMS}, MadeMS: k.MadeMS}
		if k.Reversed != "" && k.RefundNo != k.Reversed && !k.Kept {
			known.Reversed, known.Undo = true, k.Payment+"/"+k.Reversed
		}
		if k.Channel != "" && k.Channel != p.Channel {
			known.Elsewhere = k.Channel
		}
		out[key] = known
	}
	return out, nil
}

// Ask is dayend.Ours's. A refund is asked for by the payments themselves, every few seconds: it is read.
func (p *Payments) Ask(ctx context.Context, key string) (dayend.Known, error) {
	if !strings.Contains(key, "/") {
		var got payment.Payment
		if err := p.call(ctx, http.MethodPost, "/v1/payments/"+key+"/ask", "", nil, &got); err != nil {
			return dayend.Known{}, err
		}
	}
	all, err := p.Look(ctx, []string{key})
	if err == nil && all[key].Key == "" {
		err = fmt.Errorf("payment %s is gone", key)
	}
	return all[key], err
}

// Reverse is dayend.Ours's. A payment may have been taken for this channel's before it was known whose it is.
func (p *Payments) Reverse(ctx context.Context, id, key string) (string, bool, error) {
	var has payment.Payment
	if err := p.call(ctx, http.MethodGet, "/v1/payments/"+key, "", nil, &has); err != nil {
		return "", false, err
	}
	switch {
	case p.owns(has.Channel):
	case has.Channel == "": // it stays due until somebody has said whose it is
		return "", false, p.nobodys(key)
	default:
		return "", false, &dayend.Conflict{Field: "channel", Text: "it goes through " + has.Channel + ", with whose file it is compared"}
	}
	req := payment.ReversalRequest{Merchant: has.Merchant, OrderNo: has.OrderNo, ReversalNo: id}
	r, err := p.reversal(ctx, req)
	var no *refusal
	if errors.As(err, &no) && no.Type == "/problems/reversed" { // by somebody else, who need not have seen it through
		if req.ReversalNo, err = p.reversalNo(ctx, key); err == nil {
			r, err = p.reversal(ctx, req)
		}
	}
	if err != nil || r.State != payment.ReversalDone {
		return "", false, conflict(err)
	}
	return fmt.Sprintf("reversed as %s: %s refunded", req.ReversalNo, channelfile.Money(r.Amount, has.Currency)), true, nil
}

// OrderOf implements dayend.ByOrder.
func (p *Payments) OrderOf(ctx context.Context, key string) (merchant, orderNo string, err error) {
	var has payment.Payment
	err = p.call(ctx, http.MethodGet, "/v1/payments/"+key, "", nil, &has)
	return has.Merchant, has.OrderNo, err
}

// Withdraw is dayend.Withdrawing's.
func (p *Payments) Withdraw(ctx context.Context, id, key string) (bool, error) {
	return payment.Withdraw(ctx, p.DB, p.Dialect, key, id, time.Now())
}

// Made is dayend.Withdrawing's.
func (p *Payments) Made(ctx context.Context, id, key string) (bool, error) {
	known, err := p.Look(ctx, []string{key})
	return strings.HasSuffix(known[key].Undo, "/"+id), err
}

func (p *Payments) reversal(ctx context.Context, req payment.ReversalRequest) (r payment.Reversal, err error) {
	return r, p.call(ctx, http.MethodPost, "/v1/reversals", "", req, &r)
}

// reversalNo is the number under which a payment was reversed: an order has one reversal, and no other number goes on with it.
func (p *Payments) reversalNo(ctx context.Context, key string) (string, error) {
	found, err := payment.Look(ctx, p.DB, p.Dialect, []string{key})
	if err == nil && found[key].Reversed == "" {
		err = fmt.Errorf("payment %s was reversed, and its reversal is not there", key)
	}
	return found[key].Reversed, err
}

// Book is dayend.Ours's: the missing payment is made as any other, by its order number, or the missing refund.
func (p *Payments) Book(ctx context.Context, f *dayend.Finding, how dayend.Missing) (string, bool, error) {
	key := fmt.Sprintf("recon-%s-%d", f.ID, f.Attempts)
	if of, no, is := strings.Cut(f.Key, "/"); is {
		var r payment.Refund
		err := p.call(ctx, http.MethodPost, "/v1/payments/"+of+"/refunds", key, payment.RefundRequest{RefundNo: no, Amount: f.Theirs.Amount}, &r)
		return "refund " + f.Key + " is " + string(r.State), r.State == payment.Paid, conflict(err)
	}
	if how.Merchant == "" && how.OrderNo == "" {
		how.Merchant, how.OrderNo = f.Merchant, f.OrderNo
	}
	if payment.PaymentID(how.Merchant, how.OrderNo) != f.Key {
		return "", false, &dayend.Conflict{Field: "order-no", Text: fmt.Sprintf("order %q of merchant %q has not the payment %s that the channel names", how.OrderNo, how.Merchant, f.Key)}
	}
	req := payment.Request{Merchant: how.Merchant, OrderNo: how.OrderNo, Buyer: how.Buyer, Amount: f.Theirs.Amount, Currency: f.Theirs.Currency, Channel: f.Channel}
	for sku, n := range how.Items {
		req.Items = append(req.Items, inventory.Item{SKU: sku, N: n})
	}
	var got payment.Payment
	err := p.call(ctx, http.MethodPost, "/v1/payments", key, req, &got)
	return "payment " + f.Key + " is " + string(got.State), got.State == payment.Paid, conflict(err)
}

// refusal is a problem that the payments answered: nothing was done.
type refusal struct{ payment.Problem }

// conflict makes a refusal what dayend takes for one.
func conflict(err error) error {
	var no *refusal
	if errors.As(err, &no) {
		return &dayend.Conflict{Field: no.Field, Text: no.Title + ": " + no.Detail}
	}
	return err
}

// ErrNoAPI says that nobody can be asked: where the payments' API is was not given. It is no answer, so what is due stays due.
var ErrNoAPI = errors.New("payments: it is empty; set --payments to the base URL of the payment API")

// call asks the payments' API. A *refusal is an answer; any other error says that nothing is known.
func (p *Payments) call(ctx context.Context, method, path, key string, body, into any) error {
	if p.API == "" {
		return ErrNoAPI
	}
	var raw []byte
	if body != nil {
		var err error
		if raw, err = json.Marshal(body); err != nil {
			return err
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(p.API, "/")+path, bytes.NewReader(raw))
	if err != nil {
		return err
	}
	req.Header.Set("Prefer", "wait=10")
	if key != "" {
		req.Header.Set("Idempotency-Key", key)
	}
	resp, err := p.Client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err != nil {
		return err
	}
	if resp.StatusCode >= 500 || resp.StatusCode < 200 {
		return fmt.Errorf("%s %s: %s", method, path, resp.Status)
	}
	if resp.StatusCode >= 300 {
		no := &refusal{}
		if err := json.Unmarshal(answer, &no.Problem); err != nil || no.Title == "" {
			return fmt.Errorf("%s %s: %s: %.200s", method, path, resp.Status, answer)
		}
		return no
	}
	return json.Unmarshal(answer, into)
}
