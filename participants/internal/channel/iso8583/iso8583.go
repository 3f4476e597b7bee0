// Package iso8583 is the channel adapter for a card acquirer that speaks ISO 8583 over TCP (docs/reference/channel-adapters.md).
package iso8583

import (
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"strings"

	"github.com/bojanz/currency"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/channel/internal/wire"
)

const (
	amountMax      = 999_999_999_999
	transmitLayout = "0102150405"
)

var tokenPattern = regexp.MustCompile(`^\d{12,19}$`)

// Config describes a merchant account at an acquirer.
type Config struct {
	Address                string             // host:port
	TLS                    func() *tls.Config // nil for plain TCP
	MerchantID, TerminalID string             // at most 15 and 8 ASCII characters
	StatementURL           string             // optional; {day} stands for yyyymmdd
	StatementToken         string             // optional bearer token
}

// Adapter implements channel.Channel.
type Adapter struct {
	config Config
	link   *link
	client *wire.Client
}

// New returns an adapter that connects on first use.
func New(c Config) *Adapter {
	dial := func(ctx context.Context) (net.Conn, error) {
		if c.TLS != nil {
			return (&tls.Dialer{Config: c.TLS()}).DialContext(ctx, "tcp", c.Address)
		}
		return (&net.Dialer{}).DialContext(ctx, "tcp", c.Address)
	}
	return &Adapter{config: c, link: &link{dial: dial, turn: make(chan struct{}, 1)}, client: wire.NewClient()}
}

// Connect implements channel.Connector. It opens the connection that payments use, unless that is open.
func (a *Adapter) Connect(ctx context.Context) error { return a.link.open(ctx) }

// Disconnect closes the adapter's connections.
func (a *Adapter) Disconnect() {
	a.link.close()
	a.client.Close()
}

// Kind returns channel.Card.
func (a *Adapter) Kind() channel.Kind { return channel.Card }

// Start sends an authorization request.
func (a *Adapter) Start(ctx context.Context, o channel.Order) (channel.Result, error) {
	m := a.request(Authorization, o)
	if err := cmp.Or(wire.CheckID(o.ID), m.setAmount(o.Amount, o.Currency)); err != nil {
		return channel.Result{}, err
	}
	if m.CardToken == "" {
		return channel.Result{}, wire.NotSent(errors.New("the card token must have 12 to 19 digits"))
	}
	reply, err := a.link.exchange(ctx, m)
	if err != nil {
		return channel.Result{}, err
	}
	return authorizationResult(m, reply)
}

// Query returns errors.ErrUnsupported. Close resolves an unknown authorization.
func (a *Adapter) Query(context.Context, channel.Order) (channel.Result, error) {
	return channel.Result{}, fmt.Errorf("ISO 8583 has no order query: %w", errors.ErrUnsupported)
}

// Capture collects the authorized amount.
func (a *Adapter) Capture(ctx context.Context, o channel.Order) (channel.Result, error) {
	m := a.request(Financial, o)
	if err := cmp.Or(wire.CheckID(o.ID), m.setAmount(o.Amount, o.Currency)); err != nil {
		return channel.Result{}, err
	}
	reply, err := a.link.exchange(ctx, m)
	if err != nil {
		return channel.Result{}, err
	}
	return financialResult(channel.Paid, m, reply, o.Amount, o.Currency)
}

// Close voids an authorization whose reference is known, and otherwise sends a reversal advice.
func (a *Adapter) Close(ctx context.Context, o channel.Order) (channel.Result, error) {
	if err := wire.CheckID(o.ID); err != nil {
		return channel.Result{}, err
	}
	kind := Void
	if o.Reference == "" {
		kind = ReversalAdvice
	}
	m := a.request(kind, o)
	// Start refuses an amount that does not fit. The caller must still be able to close that order, so the amount is optional here.
	amountErr := m.setAmount(o.Amount, o.Currency)
	reply, err := a.link.exchange(ctx, m)
	switch {
	case err != nil:
		return channel.Result{}, err
	case reply.Code == alreadyCaptured && reply.Booked != "" && amountErr == nil:
		return booked(channel.Paid, m, reply, o.Amount, o.Currency), nil
	}
	return reversalResult(reply, o.Abandoned)
}

// Refund returns money to the card.
func (a *Adapter) Refund(ctx context.Context, r channel.Refund) (channel.Result, error) {
	m := a.request(Financial, r.Order)
	m.Approval = "" // A refund gets its own.
	m.Processing, m.RefundID = ProcessRefund, r.ID
	m.Trace, m.Transmitted = trace(ProcessRefund, r.ID), r.Created.UTC().Format(transmitLayout)
	if err := cmp.Or(wire.CheckID(r.Order.ID, r.ID), m.setAmount(r.Amount, r.Order.Currency)); err != nil {
		return channel.Result{}, err
	}
	reply, err := a.link.exchange(ctx, m)
	if err != nil {
		return channel.Result{}, err
	}
	return financialResult(channel.Refunded, m, reply, r.Amount, r.Order.Currency)
}

// Callback returns errors.ErrUnsupported.
func (a *Adapter) Callback(http.Header, []byte) (channel.Notice, error) {
	return channel.Notice{}, fmt.Errorf("ISO 8583 has no callbacks: %w", errors.ErrUnsupported)
}

// Acknowledge answers 404, because an acquirer sends no callbacks.
func (a *Adapter) Acknowledge(w http.ResponseWriter, _ bool) {
	http.Error(w, "this channel has no callbacks", http.StatusNotFound)
}

// Statement downloads the day's file from Config.StatementURL.
func (a *Adapter) Statement(ctx context.Context, day string) (channel.File, error) {
	if a.config.StatementURL == "" {
		return channel.File{}, fmt.Errorf("the account has no statement_url: %w", errors.ErrUnsupported)
	}
	compact, err := wire.CompactDay(day)
	if err != nil {
		return channel.File{}, err
	}
	header := http.Header{}
	if a.config.StatementToken != "" {
		header.Set("Authorization", "Bearer "+a.config.StatementToken)
	}
	data, err := a.client.Download(ctx, strings.ReplaceAll(a.config.StatementURL, "{day}", compact), header)
	if err != nil {
		return channel.File{}, fmt.Errorf("downloading the statement: %w", err)
	}
	return channel.File{Name: "card_" + compact + ".csv", Data: data}, nil
}

// request builds a message from the order alone, so every process builds the same one.
func (a *Adapter) request(kind string, o channel.Order) Message {
	m := Message{
		Type: kind, Processing: ProcessPurchase, Trace: trace(kind, o.ID), Transmitted: o.Created.UTC().Format(transmitLayout),
		Terminal: fmt.Sprintf("%-8s", a.config.TerminalID), Merchant: fmt.Sprintf("%-15s", a.config.MerchantID), OrderID: o.ID,
	}
	if tokenPattern.MatchString(o.CardToken) {
		m.CardToken = o.CardToken
	}
	if kind != Authorization {
		m.Reference = o.Reference
		m.Approval = o.Approval
		m.Original = Authorization + trace(Authorization, o.ID) + m.Transmitted + strings.Repeat("0", 22)
	}
	return m
}

func (m *Message) setAmount(amount int64, code string) error {
	numeric, ok := currency.GetNumericCode(code)
	if !ok || code == "" {
		return wire.NotSent(fmt.Errorf("currency %.8q is not a current ISO 4217 code", code))
	}
	if amount <= 0 || amount > amountMax {
		return wire.NotSent(fmt.Errorf("amount %d is not between 1 and %d", amount, int64(amountMax)))
	}
	m.Amount, m.Currency = fmt.Sprintf("%012d", amount), numeric
	return nil
}

// trace derives a trace number between 000001 and 999999.
func trace(operation, id string) string {
	sum := sha256.Sum256([]byte(operation + id))
	return fmt.Sprintf("%06d", binary.BigEndian.Uint64(sum[:])%999_999+1)
}
