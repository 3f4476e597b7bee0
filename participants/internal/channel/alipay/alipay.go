// Package alipay is the channel adapter for Alipay QR code payments (docs/reference/channel-adapters.md).
package alipay

import (
	"cmp"
	"context"
	"crypto/rsa"
	"errors"
	"fmt"
	"slices"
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

const (
	// refundDelay is the time after which Alipay's refund query is reliable.
	refundDelay = 10 * time.Second
	// closeDelay is the time that Alipay gets to close an expired trade itself.
	closeDelay = 10 * time.Minute
	// expiryMargin allows for a difference between this machine's clock and Alipay's.
	expiryMargin = 30 * time.Second
)

// Config describes a merchant account.
type Config struct {
	Address         string // the gateway's URL, with its path
	SellerID, AppID string
	NotifyURL       string
	ProductCode     string // optional; Alipay's default is face-to-face payment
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

// Connect implements channel.Connector.
func (a *Adapter) Connect(ctx context.Context) error { return a.client.Connect(ctx, a.config.Address) }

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
	if a.config.ProductCode != "" {
		content["product_code"] = a.config.ProductCode
	}
	out, err := a.call(ctx, precreate, content)
	if r, ok := errors.AsType[*wire.UnsignedRefusal](err); ok {
		return channel.Result{State: channel.Unavailable, Code: r.Code}, nil
	}
	if r, ok := errors.AsType[*rejection](err); ok && r.code != businessFailure {
		return channel.Result{State: channel.Unavailable, Code: r.subCode}, nil
	} else if ok {
		return preOrderCodes.Result(r)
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
	switch {
	case o.Abandoned && (wire.IsUnsignedRefusal(err) || definiteRefusal(err) != ""):
		return channel.Result{State: channel.Closed}, nil
	case definiteRefusal(err) != "":
		return a.withoutCancel(ctx, o, err)
	case err != nil:
		return channel.Result{}, fmt.Errorf("revoking the QR code: %w", err)
	case out.RetryFlag != "N":
		return channel.Result{}, fmt.Errorf("revoking the QR code: Alipay answered retry_flag %.8q; try again", out.RetryFlag)
	case out.Action == "refund":
		return channel.Result{State: channel.Closed, Code: CodeRefundedByCancel}, nil
	}
	return channel.Result{State: channel.Closed}, nil
}

// withoutCancel decides a trade that Alipay has refused to cancel. An unpaid one stays open until its QR code has expired.
func (a *Adapter) withoutCancel(ctx context.Context, o channel.Order, refusal error) (channel.Result, error) {
	expired := !o.Expires.IsZero() && time.Since(o.Expires) > expiryMargin // The query must begin after the expiry.
	code := definiteRefusal(refusal)
	result, err := a.Query(ctx, o)
	switch {
	case err != nil:
		return channel.Result{}, errors.Join(refusal, wire.FollowUp("querying the order", err))
	case result.State == channel.Closed, result.State == channel.Paid && slices.Contains(cancelRefusals, code):
		return result, nil
	case result.State == channel.Paid && code != notExist: // A concurrent cancellation could still return the money.
		return channel.Result{State: channel.Undetermined, Code: code}, nil
	case result.State == channel.AwaitingPayer && expired && time.Since(o.Expires) > closeDelay:
		return channel.Result{State: channel.Undetermined, Code: code}, nil
	case result.State == channel.Absent && expired:
		return channel.Result{State: channel.Closed}, nil
	}
	return channel.Result{}, fmt.Errorf("revoking the QR code of an order that is %s: %w", result.State, refusal)
}

// Refund requests a refund, or returns the state of an earlier request with the same id.
func (a *Adapter) Refund(ctx context.Context, r channel.Refund) (channel.Result, error) {
	if err := cmp.Or(wire.CheckID(r.Order.ID, r.ID), wire.CheckYuan(r.Amount, r.Order.Currency)); err != nil {
		return channel.Result{}, err
	}
	if r.ID == r.Order.ID {
		return channel.Result{}, wire.NotSent(errors.New("the refund id must differ from the order id, which Alipay uses for a cancellation"))
	}
	amount := wire.FormatYuan(r.Amount)
	var refusal string
	if r.Code == "" {
		out, err := a.call(ctx, "alipay.trade.refund", map[string]any{"out_trade_no": r.Order.ID, "out_request_no": r.ID, "refund_amount": amount})
		refusal = definiteRefusal(err)
		switch {
		case refusal == "ACQ.DISCORDANT_REPEAT_REQUEST":
			return channel.Result{State: channel.Undetermined, Code: refusal}, nil
		case err != nil && refusal == "":
			return channel.Result{}, err
		case out.FundChange == "Y":
			return booked(channel.Refunded, out.Reference, amount, out.RefundedAt)
		}
	}
	// This request moved no money, but an earlier one may have.
	out, err := a.queryRefund(ctx, r.Order.ID, r.ID)
	switch {
	case err != nil:
		return channel.Result{}, err
	case out.RefundStatus == "REFUND_SUCCESS":
		if fen, err := wire.ParseYuan(out.RefundAmount.String()); err != nil || fen != r.Amount || out.RefundID != r.ID {
			return channel.Result{}, fmt.Errorf("the response is for another refund: id %.64q, amount %.40q", out.RefundID, out.RefundAmount)
		}
		return booked(channel.Refunded, out.Reference, amount, out.RefundedAt)
	case r.Code != "":
		return channel.Result{State: channel.Declined, Code: r.Code}, nil
	case refusal != "": // An earlier request may still be running.
		return channel.Result{State: channel.Processing, Code: refusal, Wait: refundDelay}, nil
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
