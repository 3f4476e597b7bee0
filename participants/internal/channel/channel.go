// Package channel is the interface between the payment service and an external payment channel (docs/channels.md).
//
// An adapter keeps no state about an order. Any process in any region can query, close or refund an order from its Order value.
package channel

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// Channel is one merchant account at an external channel. It is safe for concurrent use.
//
// An error means that the outcome is unknown, unless it wraps ErrNotSent. A refusal is a Result, never an error.
// Every method except Start can be repeated, also concurrently, and takes effect once. Capture, Close and Refund may return Undetermined.
type Channel interface {
	// Kind returns the payment method that the channel serves.
	Kind() Kind
	// Start authorizes a card, or creates a pre-order for a wallet.
	// It returns Authorized, PartlyAuthorized, AwaitingPayer, Declined or Unavailable.
	Start(ctx context.Context, o Order) (Result, error)
	// Query returns the order's state. A refunded order is Paid. A protocol without queries returns errors.ErrUnsupported.
	Query(ctx context.Context, o Order) (Result, error)
	// Capture collects an authorization. It returns Paid or Declined.
	Capture(ctx context.Context, o Order) (Result, error)
	// Close ends an unpaid order. It voids a known authorization and reverses an unknown one.
	// It returns Closed only if the order can no longer be paid. If the payer was first, it returns Paid, or Closed with
	// CodeRefundedByClose. Once Close may have been called, only its own result is final, not a query's or a callback's.
	Close(ctx context.Context, o Order) (Result, error)
	// Refund returns Refunded, Processing or Declined. After Processing, wait for Result.Wait, and repeat the call with
	// that result's Reference and Code.
	Refund(ctx context.Context, r Refund) (Result, error)
	// Callback verifies a notification's signature and merchant account, and decodes it.
	Callback(header http.Header, body []byte) (Notice, error)
	// Acknowledge answers a notification. If handled is false, the channel sends it again.
	Acknowledge(w http.ResponseWriter, handled bool)
	// Statement downloads a business day's statement. day is formatted as time.DateOnly.
	Statement(ctx context.Context, day string) (File, error)
}

// Connector is a Channel that can test its network path.
type Connector interface {
	// Connect returns nil if the channel accepts a connection. It sends no request.
	Connect(ctx context.Context) error
}

// ErrNotSent marks a failure before any part of the request left this process.
var ErrNotSent = errors.New("the request was not sent")

// CodeError is an answer of the channel that leaves the outcome unknown.
type CodeError interface {
	error
	ChannelCode() string
}

// CodeLifetime is how long a wallet's QR code can be paid.
const CodeLifetime = 2 * time.Hour

// Statement wraps these errors if the channel says why it has no file.
var (
	ErrEmptyDay          = errors.New("the channel has no statement because the day had no transactions")
	ErrStatementNotReady = errors.New("the channel has not produced the statement yet")
)

// CodeRefundedByClose marks a Closed order that was paid and that Close refunded, under the order's own ID.
const CodeRefundedByClose = "refunded_by_cancel"

// Kind is a payment method.
type Kind string

// The payment methods.
const (
	Card   Kind = "card"
	WeChat Kind = "wechat"
	Alipay Kind = "alipay"
)

// Order is one attempt to collect a payment through a channel.
type Order struct {
	// ID has at most 32 lower-case letters and digits. The channel's statement lists it as the merchant's order number.
	ID          string
	Amount      int64 // in minor units
	Currency    string
	Description string
	CardToken   string // 12 to 19 digits, for Card
	// OpenID is the payer's id in a WeChat mini program. With it, Start returns PayParams instead of a PayURL.
	OpenID string
	// Created and Expires are the same in every call for the order.
	Created, Expires time.Time
	// Reference is the Result.Reference of Start or Capture. It is empty if their responses were lost.
	Reference string
	Approval  string // the Result.Approval of Start
	// Abandoned means that the caller has never captured the order or shown its PayURL or PayParams, and never will. It cannot be paid.
	Abandoned bool
}

// Refund returns part or all of a paid order.
type Refund struct {
	Order   Order
	ID      string // like Order.ID
	Amount  int64
	Created time.Time
	// Reference and Code are those of an earlier Processing result. With either, the refund is queried and not sent again.
	Reference, Code string
}

// State is what a channel says about an order or refund.
type State string

// The states.
const (
	// Absent means that the channel does not know the order. A delayed request may still create it.
	Absent        State = "absent"
	AwaitingPayer State = "awaiting_payer"
	Authorized    State = "authorized"
	Processing    State = "processing"
	Paid          State = "paid"
	Refunded      State = "refunded"
	// Declined is a final refusal that another channel would repeat, such as insufficient funds.
	Declined State = "declined"
	// Unavailable is a final refusal that is the channel's fault. Nothing was charged, and another channel may succeed.
	Unavailable State = "unavailable"
	Closed      State = "closed"
	// PartlyAuthorized is a refusal that may have held some money. The order must be closed.
	PartlyAuthorized State = "partly_authorized"
	// Undetermined is a definite answer that does not say whether money moved. A repeat would not help; an operator must ask the channel.
	Undetermined State = "undetermined"
)

// Result is a verified answer of a channel.
type Result struct {
	State     State
	Reference string    // the channel's id of the order or refund
	PayURL    string    // for AwaitingPayer from Start
	PayParams PayParams // replaces PayURL for an order with an OpenID
	Code      string    // the channel's reason for a refusal, or for Undetermined
	Approval  string    // a card's approval code, for Authorized
	// OrderSpecific marks an Unavailable that says nothing about other orders.
	OrderSpecific bool
	// Wait is the least time before a Processing refund is asked about again.
	Wait time.Duration
	// Accepted is when the channel accepted a refund, if its statement lists the refund at that time.
	Accepted time.Time
	// Amount and Currency are what the channel collected. They are set for Paid.
	Amount   int64
	Currency string
	// Time is when the channel booked a Paid order or Refunded refund. It is zero if the channel does not say.
	Time time.Time
}

// PayParams are the signed arguments of wx.requestPayment, under WeChat's names.
type PayParams struct {
	AppID     string `json:"appId"`
	TimeStamp string `json:"timeStamp"`
	Nonce     string `json:"nonceStr"`
	Package   string `json:"package"`
	SignType  string `json:"signType"`
	PaySign   string `json:"paySign"`
}

// Notice is a verified notification about an order.
type Notice struct {
	OrderID string
	Result
}

// File is a statement as the channel delivers it.
type File struct {
	Name string
	Data []byte
}
