// Package wechat is the channel adapter for WeChat Pay API v3 Native and JSAPI payments (docs/reference/channel-adapters.md).
package wechat

import (
	"cmp"
	"context"
	"crypto/rsa"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

const (
	descriptionMax = 127
	orderPath      = "/v3/pay/transactions/out-trade-no/"
	refundPath     = "/v3/refund/domestic/refunds"
)

var (
	absentCodes = []string{"ORDER_NOT_EXIST", "ORDERNOTEXIST"}
	// malfunctions leave the outcome unknown.
	malfunctions  = strings.Fields("BANK_ERROR BANKERROR SYSTEM_ERROR SYSTEMERROR")
	preOrderCodes = wire.PreOrderCodes{
		Unknown: append(strings.Fields("ORDERPAID OUT_TRADE_NO_USED"), malfunctions...),
		Outages: strings.Fields("ACCOUNT_ERROR APPID_MCHID_NOT_MATCH FREQUENCY_LIMITED MCH_NOT_EXISTS NO_AUTH RATELIMIT_EXCEEDED SIGN_ERROR"),
		Limits:  strings.Fields("INVALID_REQUEST OPENID_MISMATCH PARAM_ERROR RULE_LIMIT"),
	}
	// temporary codes refuse a request that can succeed later, such as when the merchant's balance allows it.
	temporary = append(strings.Fields("FREQUENCY_LIMITED NOT_ENOUGH RATELIMIT_EXCEEDED SIGN_ERROR USERPAYING"), malfunctions...)
)

// closeDelay is how long after its creation WeChat Pay may refuse to close an order.
const closeDelay = 5 * time.Minute

// definiteRefusal returns the code of a verified rejection that a repeat would get too, or "".
func definiteRefusal(err error) string {
	if r, ok := errors.AsType[*rejection](err); ok && !slices.Contains(temporary, r.Code) {
		return r.Code
	}
	return ""
}

// Config describes a merchant account.
type Config struct {
	Address           string // scheme and host
	MerchantID, AppID string
	MiniProgramAppID  string // optional; replaces AppID in JSAPI payments
	NotifyURL         string
	PrivateKey        *rsa.PrivateKey
	CertificateSerial string         // of the merchant's certificate
	PublicKey         *rsa.PublicKey // WeChat Pay's
	PublicKeyID       string
	SecondKey         *rsa.PublicKey // optional; also accepted, while WeChat Pay changes its key
	SecondKeyID       string
	APIKey            []byte // the 32-byte API v3 key, which decrypts callbacks
}

// Adapter implements channel.Channel.
type Adapter struct {
	config Config
	client *wire.Client
}

// New returns an adapter.
func New(c Config) *Adapter {
	c.Address = strings.TrimSuffix(c.Address, "/")
	c.MiniProgramAppID = cmp.Or(c.MiniProgramAppID, c.AppID)
	return &Adapter{config: c, client: wire.NewClient()}
}

// Connect implements channel.Connector.
func (a *Adapter) Connect(ctx context.Context) error { return a.client.Connect(ctx, a.config.Address) }

// Disconnect closes the adapter's idle connections.
func (a *Adapter) Disconnect() { a.client.Close() }

// Kind returns channel.WeChat.
func (a *Adapter) Kind() channel.Kind { return channel.WeChat }

type amount struct {
	Refund   int64  `json:"refund,omitempty"`
	Total    int64  `json:"total"`
	Currency string `json:"currency"`
}

// Start creates a pre-order.
func (a *Adapter) Start(ctx context.Context, o channel.Order) (channel.Result, error) {
	if err := cmp.Or(wire.CheckID(o.ID), wire.CheckYuan(o.Amount, o.Currency)); err != nil {
		return channel.Result{}, err
	}
	in := map[string]any{
		"appid": a.config.AppID, "mchid": a.config.MerchantID, "out_trade_no": o.ID, "notify_url": a.config.NotifyURL,
		"description": wire.Description(o, descriptionMax, "`"), // a backquote starts each value in the trade bill
		"amount":      amount{Total: o.Amount, Currency: o.Currency},
	}
	if !o.Expires.IsZero() {
		in["time_expire"] = o.Expires.In(wire.China).Format(time.RFC3339)
	}
	product := "native"
	if o.OpenID != "" {
		product = "jsapi"
		in["appid"] = a.config.MiniProgramAppID
		in["payer"] = map[string]string{"openid": o.OpenID}
	}
	var out struct {
		CodeURL  string `json:"code_url"`
		PrepayID string `json:"prepay_id"`
	}
	err := a.call(ctx, http.MethodPost, "/v3/pay/transactions/"+product, in, &out)
	if r, ok := errors.AsType[*wire.UnsignedRefusal](err); ok {
		return channel.Result{State: channel.Unavailable, Code: r.Code}, nil
	}
	if r, ok := errors.AsType[*rejection](err); ok {
		result, err := preOrderCodes.Result(r)
		if o.OpenID != "" && slices.Contains(miniProgramOutages, r.Code) {
			result.OrderSpecific = true
		}
		return result, err
	}
	if err != nil {
		return channel.Result{}, err
	}
	if o.OpenID != "" {
		return a.awaitMiniProgram(out.PrepayID)
	}
	if out.CodeURL == "" {
		return channel.Result{}, errors.New("the WeChat Pay response has no code_url")
	}
	return channel.Result{State: channel.AwaitingPayer, PayURL: out.CodeURL}, nil
}

// transaction is an order in a query response or callback.
type transaction struct {
	MerchantID string `json:"mchid"`
	OrderID    string `json:"out_trade_no"`
	Reference  string `json:"transaction_id"`
	State      string `json:"trade_state"`
	AppID      string `json:"appid"`
	Time       string `json:"success_time"`
	Amount     amount `json:"amount"`
}

func (a *Adapter) result(t transaction) (channel.Result, error) {
	if t.MerchantID != a.config.MerchantID || t.AppID != "" && t.AppID != a.config.AppID && t.AppID != a.config.MiniProgramAppID {
		return channel.Result{}, fmt.Errorf("the order belongs to another account: merchant %.40q, app %.40q", t.MerchantID, t.AppID)
	}
	switch t.State {
	case "SUCCESS", "REFUND":
		if t.Amount.Total <= 0 {
			return channel.Result{}, errors.New("the paid order has no amount")
		}
		at, err := parseTime(t.Time)
		if err != nil {
			return channel.Result{}, err
		}
		return channel.Result{State: channel.Paid, Reference: t.Reference, Amount: t.Amount.Total, Currency: cmp.Or(t.Amount.Currency, "CNY"), Time: at}, nil
	case "NOTPAY", "USERPAYING", "PAYERROR": // after a failed attempt, only Close makes the order unpayable
		return channel.Result{State: channel.AwaitingPayer}, nil
	case "CLOSED", "REVOKED":
		return channel.Result{State: channel.Closed}, nil
	}
	return channel.Result{}, fmt.Errorf("unknown trade_state %.40q", t.State)
}

// Query returns the order's state.
func (a *Adapter) Query(ctx context.Context, o channel.Order) (channel.Result, error) {
	if err := wire.CheckQueryID(o.ID); err != nil {
		return channel.Result{}, err
	}
	var t transaction
	err := a.call(ctx, http.MethodGet, orderPath+o.ID+"?mchid="+url.QueryEscape(a.config.MerchantID), nil, &t)
	if _, ok := rejectedWith(err, absentCodes...); ok {
		return channel.Result{State: channel.Absent}, nil
	}
	if err != nil {
		return channel.Result{}, err
	}
	if t.OrderID != o.ID {
		return channel.Result{}, fmt.Errorf("the response is for order %.40q, not %s", t.OrderID, o.ID)
	}
	return a.result(t)
}

// Capture returns errors.ErrUnsupported, because the payer completes a wallet payment.
func (a *Adapter) Capture(context.Context, channel.Order) (channel.Result, error) {
	return channel.Result{}, fmt.Errorf("WeChat Pay has no capture: %w", errors.ErrUnsupported)
}

// Close closes the order. If a payer may have its code URL, "not found" proves nothing: WeChat Pay can say so of a young order.
func (a *Adapter) Close(ctx context.Context, o channel.Order) (channel.Result, error) {
	if err := wire.CheckID(o.ID); err != nil {
		return channel.Result{}, err
	}
	err := a.call(ctx, http.MethodPost, orderPath+o.ID+"/close", map[string]string{"mchid": a.config.MerchantID}, nil)
	if _, absent := rejectedWith(err, absentCodes...); err == nil || o.Abandoned && (absent || wire.IsUnsignedRefusal(err)) {
		return channel.Result{State: channel.Closed}, nil
	}
	if _, ok := errors.AsType[*rejection](err); !ok {
		return channel.Result{}, err
	}
	result, queryErr := a.Query(ctx, o)
	if queryErr != nil {
		return channel.Result{}, errors.Join(err, wire.FollowUp("querying the order", queryErr))
	}
	switch code := definiteRefusal(err); {
	case result.State == channel.Paid, result.State == channel.Closed:
		return result, nil
	case code != "" && !o.Expires.IsZero() && time.Since(o.Expires) > closeDelay:
		return channel.Result{State: channel.Undetermined, Code: code}, nil
	}
	return channel.Result{}, fmt.Errorf("the order is still %s: %w", result.State, err)
}

// Refund requests a refund, or returns the state of an earlier request with the same id.
func (a *Adapter) Refund(ctx context.Context, r channel.Refund) (channel.Result, error) {
	if err := cmp.Or(wire.CheckID(r.Order.ID, r.ID), wire.CheckYuan(r.Amount, r.Order.Currency)); err != nil {
		return channel.Result{}, err
	}
	var out struct {
		Reference string `json:"refund_id"`
		RefundID  string `json:"out_refund_no"`
		OrderID   string `json:"out_trade_no"`
		Status    string `json:"status"`
		Time      string `json:"success_time"`
		Created   string `json:"create_time"`
		Amount    amount `json:"amount"`
	}
	in := map[string]any{"out_trade_no": r.Order.ID, "out_refund_no": r.ID, "amount": amount{Refund: r.Amount, Total: r.Order.Amount, Currency: r.Order.Currency}}
	var err error
	refusal := r.Code
	if r.Reference == "" && refusal == "" {
		err = a.call(ctx, http.MethodPost, refundPath, in, &out)
		refusal = definiteRefusal(err)
	}
	if r.Reference != "" || refusal != "" { // A refusal applies to one request. An earlier one may have succeeded.
		err = a.call(ctx, http.MethodGet, refundPath+"/"+r.ID, nil, &out)
		if _, absent := rejectedWith(err, "RESOURCE_NOT_EXISTS"); absent && r.Reference == "" {
			return channel.Result{State: channel.Declined, Code: refusal}, nil
		} else if err != nil {
			err = wire.FollowUp("querying the refund", err)
		}
	}
	if err != nil {
		return channel.Result{}, err
	}
	if out.RefundID != r.ID || out.OrderID != r.Order.ID {
		return channel.Result{}, fmt.Errorf("the response is for another refund: id %.64q, order %.40q", out.RefundID, out.OrderID)
	}
	if out.Amount.Refund != r.Amount {
		return channel.Result{State: channel.Undetermined, Code: "other_amount"}, nil
	}
	accepted, err := parseTime(out.Created)
	if err != nil {
		return channel.Result{}, err
	}
	switch out.Status {
	case "SUCCESS":
		at, err := parseTime(out.Time)
		if err != nil {
			return channel.Result{}, err
		}
		return channel.Result{State: channel.Refunded, Reference: out.Reference, Amount: r.Amount, Currency: r.Order.Currency, Time: at, Accepted: accepted}, nil
	case "PROCESSING":
		return channel.Result{State: channel.Processing, Reference: out.Reference, Accepted: accepted}, nil
	case "CLOSED":
		return channel.Result{State: channel.Declined, Reference: out.Reference, Code: out.Status}, nil
	}
	return channel.Result{}, fmt.Errorf("the refund has status %.40q; resolve it in the WeChat Pay merchant platform", out.Status)
}

func parseTime(text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	t, err := time.Parse(time.RFC3339, text)
	if err != nil {
		return t, fmt.Errorf("a time in the WeChat Pay response: %w", err)
	}
	return t.UTC(), nil
}
