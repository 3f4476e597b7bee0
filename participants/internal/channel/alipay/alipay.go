// Package alipay is the channel adapter for Alipay QR code payments (docs/reference/channel-adapters.md).
package alipay

import (
	"cmp"
	"context"
	"crypto/rsa"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

// CodeRefundedByCancel is the Result.Code of a Closed order that was paid during Close. Alipay has returned the money.
const CodeRefundedByCancel = channel.CodeRefundedByClose

const (
	precreate   = "alipay.trade.precreate"
	refundQuery = "alipay.trade.fastpay.refund.query"
	notExist    = "ACQ.TRADE_NOT_EXIST"
	subjectMax  = 256
)

var (
	// outageCodes refuse a pre-order, as does every rejection by the gateway itself (a code other than 40004).
	outageCodes = strings.Fields("ACQ.ACCESS_FORBIDDEN ACQ.INVALID_PARAMETER ACQ.PARTNER_ERROR ACQ.SELLER_BEEN_BLOCKED ACQ.TOTAL_FEE_EXCEED")
	// refundDeclines omits ACQ.SELLER_BALANCE_NOT_ENOUGH: the same request succeeds once the merchant's balance allows it.
	refundDeclines = strings.Fields(`ACQ.REASON_TRADE_REFUND_FEE_ERR ACQ.REFUND_AMT_NOT_EQUAL_TOTAL ACQ.TRADE_HAS_CLOSE ACQ.TRADE_HAS_FINISHED
		ACQ.TRADE_NOT_ALLOW_REFUND ACQ.TRADE_NOT_EXIST ACQ.TRADE_STATUS_ERROR`)
)

// Config describes a merchant account.
type Config struct {
	Address         string // the gateway's URL, with its path
	SellerID, AppID string
	NotifyURL       string
	PrivateKey      *rsa.PrivateKey
	PublicKey       *rsa.PublicKey // Alipay's
}

// Adapter implements channel.Channel.
type Adapter struct {
	config Config
	client *wire.Client
}

// New returns an adapter.
func New(c Config) *Adapter { return &Adapter{config: c, client: wire.NewClient()} }

// Disconnect closes the adapter's idle connections.
func (a *Adapter) Disconnect() { a.client.Close() }

// Kind returns channel.Alipay.
func (a *Adapter) Kind() channel.Kind { return channel.Alipay }

// Start creates a pre-order.
func (a *Adapter) Start(ctx context.Context, o channel.Order) (channel.Result, error) {
	if err := cmp.Or(wire.CheckID(o.ID), wire.CheckYuan(o.Amount, o.Currency)); err != nil {
		return channel.Result{}, err
	}
	// Alipay forbids / = and &. Commas and quotes would shift the columns of its bill.
	content := map[string]any{"out_trade_no": o.ID, "total_amount": wire.FormatYuan(o.Amount), "subject": wire.Description(o, subjectMax, `/=&,"`)}
	if !o.Expires.IsZero() {
		content["time_expire"] = o.Expires.In(wire.China).Format(time.DateTime)
	}
	out, err := a.call(ctx, precreate, content)
	if code, ok := rejectedWith(err, outageCodes...); ok {
		return channel.Result{State: channel.Unavailable, Code: code}, nil
	}
	if r, ok := errors.AsType[*rejection](err); ok && r.code != "40004" && strings.HasPrefix(r.subCode, "isv.") {
		return channel.Result{State: channel.Unavailable, Code: r.subCode}, nil
	}
	if code, ok := rejectedWith(err, "ACQ.TRADE_HAS_CLOSE"); ok {
		return channel.Result{State: channel.Declined, Code: code}, nil
	}
	if err != nil {
		return channel.Result{}, err
	}
	if out.QRCode == "" {
		return channel.Result{}, errors.New("the Alipay response has no qr_code")
	}
	return channel.Result{State: channel.AwaitingPayer, PayURL: out.QRCode}, nil
}

// Query returns the order's state. A pre-order is Absent until a payer scans it, although it can be paid.
func (a *Adapter) Query(ctx context.Context, o channel.Order) (channel.Result, error) {
	if err := wire.CheckQueryID(o.ID); err != nil {
		return channel.Result{}, err
	}
	out, err := a.call(ctx, "alipay.trade.query", map[string]any{"out_trade_no": o.ID})
	if _, ok := rejectedWith(err, notExist); ok {
		return channel.Result{State: channel.Absent}, nil
	}
	if err != nil {
		return channel.Result{}, err
	}
	if out.Status == "TRADE_CLOSED" && out.PaidAt != "" {
		// The trade was refunded in full. A refund by cancellation has the order's id as its number.
		refund, err := a.queryRefund(ctx, o.ID, o.ID)
		if err != nil {
			return channel.Result{}, err
		}
		if refund.RefundStatus == "REFUND_SUCCESS" {
			return channel.Result{State: channel.Closed, Code: CodeRefundedByCancel}, nil
		}
	}
	return tradeResult(out)
}

func tradeResult(t response) (channel.Result, error) {
	switch {
	case t.Status == "TRADE_SUCCESS", t.Status == "TRADE_FINISHED", t.Status == "TRADE_CLOSED" && t.PaidAt != "":
		return booked(channel.Paid, t.Reference, t.Total.String(), t.PaidAt)
	case t.Status == "TRADE_CLOSED":
		return channel.Result{State: channel.Closed}, nil
	case t.Status == "WAIT_BUYER_PAY":
		return channel.Result{State: channel.AwaitingPayer}, nil
	}
	return channel.Result{}, fmt.Errorf("unknown trade_status %.40q", t.Status)
}

func booked(state channel.State, reference, amount, at string) (channel.Result, error) {
	fen, err := wire.ParseYuan(amount)
	if err != nil {
		return channel.Result{}, err
	}
	result := channel.Result{State: state, Reference: reference, Amount: fen, Currency: "CNY"}
	if at != "" {
		t, err := time.ParseInLocation(time.DateTime, at, wire.China)
		if err != nil {
			return channel.Result{}, fmt.Errorf("the booking time: %w", err)
		}
		result.Time = t.UTC()
	}
	return result, nil
}

// Capture returns errors.ErrUnsupported, because the payer completes a wallet payment.
func (a *Adapter) Capture(context.Context, channel.Order) (channel.Result, error) {
	return channel.Result{}, fmt.Errorf("an Alipay payment has no capture: %w", errors.ErrUnsupported)
}

// Close cancels the trade, which also revokes a QR code that no payer has scanned. Alipay refunds a trade that was just paid.
// It never tries alipay.trade.close first: one call could then report a payment that a concurrent call's cancellation returns.
func (a *Adapter) Close(ctx context.Context, o channel.Order) (channel.Result, error) {
	if err := wire.CheckID(o.ID); err != nil {
		return channel.Result{}, err
	}
	out, err := a.call(ctx, "alipay.trade.cancel", map[string]any{"out_trade_no": o.ID})
	if _, final := rejectedWith(err, cancelRefusals...); final {
		result, queryErr := a.Query(ctx, o)
		if queryErr != nil {
			return channel.Result{}, errors.Join(err, wire.FollowUp("querying the order", queryErr))
		}
		if result.State == channel.Paid || result.State == channel.Closed {
			return result, nil
		}
	}
	switch {
	case err != nil:
		return channel.Result{}, fmt.Errorf("revoking the QR code: %w", err)
	case out.RetryFlag != "N":
		return channel.Result{}, fmt.Errorf("revoking the QR code: Alipay answered retry_flag %.8q; try again", out.RetryFlag)
	case out.Action == "refund":
		return channel.Result{State: channel.Closed, Code: CodeRefundedByCancel}, nil
	}
	return channel.Result{State: channel.Closed}, nil
}

// cancelRefusals mean that the trade can never be cancelled.
var cancelRefusals = []string{"ACQ.TRADE_HAS_FINISHED", "ACQ.TRADE_CANCEL_TIME_OUT", "ACQ.REASON_TRADE_REFUND_FEE_ERR"}

// Refund requests a refund, or returns the state of an earlier request with the same id.
func (a *Adapter) Refund(ctx context.Context, r channel.Refund) (channel.Result, error) {
	if err := cmp.Or(wire.CheckID(r.Order.ID, r.ID), wire.CheckYuan(r.Amount, r.Order.Currency)); err != nil {
		return channel.Result{}, err
	}
	if r.ID == r.Order.ID {
		return channel.Result{}, wire.NotSent(errors.New("the refund id must differ from the order id, which Alipay uses for a cancellation"))
	}
	amount := wire.FormatYuan(r.Amount)
	out, err := a.call(ctx, "alipay.trade.refund", map[string]any{"out_trade_no": r.Order.ID, "out_request_no": r.ID, "refund_amount": amount})
	code, declined := rejectedWith(err, refundDeclines...)
	if err != nil && !declined {
		return channel.Result{}, err
	}
	if out.FundChange == "Y" {
		return booked(channel.Refunded, out.Reference, amount, out.RefundedAt)
	}
	// This request moved no money, but an earlier one may have.
	out, err = a.queryRefund(ctx, r.Order.ID, r.ID)
	switch {
	case err != nil:
		return channel.Result{}, err
	case out.RefundStatus == "REFUND_SUCCESS":
		if fen, err := wire.ParseYuan(out.RefundAmount.String()); err != nil || fen != r.Amount || out.RefundID != r.ID {
			return channel.Result{}, fmt.Errorf("the response is for another refund: id %.64q, amount %.40q", out.RefundID, out.RefundAmount)
		}
		return booked(channel.Refunded, out.Reference, amount, out.RefundedAt)
	case declined:
		return channel.Result{State: channel.Declined, Code: code}, nil
	}
	return channel.Result{State: channel.Processing}, nil
}

// queryRefund returns a response without a RefundStatus if the refund has not happened.
func (a *Adapter) queryRefund(ctx context.Context, orderID, refundID string) (response, error) {
	out, err := a.call(ctx, refundQuery, map[string]any{"out_trade_no": orderID, "out_request_no": refundID, "query_options": []string{"gmt_refund_pay"}})
	if _, absent := rejectedWith(err, notExist); err != nil && !absent {
		return out, wire.FollowUp("querying the refund", err)
	}
	return out, nil
}
