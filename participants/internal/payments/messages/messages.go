// Package messages delivers events to merchants and subscribers, at least once.
//
// A notice is part of the document whose change it reports. A delivery follows one batch of a merchant's book to one receiver.
package messages

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/signing"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/inventory"
)

// Message is what subscribers receive for a payment or refund.
type Message struct {
	Event
	Method channel.Kind     `json:"method,omitempty"`
	Buyer  string           `json:"buyer,omitempty"`
	TopUp  string           `json:"top_up,omitempty"`
	Items  []inventory.Item `json:"items,omitempty"`
	// ItemsOmitted means that the articles were too large for a batch. The payment has them.
	ItemsOmitted bool `json:"items_omitted,omitempty"`
	// Fee is in the settlement currency. It is negative if a refund returns it.
	Fee  int64 `json:"fee,omitempty"`
	AtMS int64 `json:"at_ms"`
	// Earlier marks income that an operator has adopted. It is booked, but not sent.
	Earlier bool `json:"earlier,omitempty"`
	// SettlementCurrency is the currency of Fee and Gross. Gross is Amount in it. A batch stores them only for an adjustment.
	SettlementCurrency string `json:"settlement_currency,omitempty"`
	Gross              int64  `json:"gross,omitempty"`
	// FeeVersion is the version of the merchant's settings that gave a balance payment its fee.
	FeeVersion int64 `json:"fee_version,omitempty"`
	// Order is the reservation that a channel payment has named.
	Order string `json:"order,omitempty"`
	// Number is the client's number of a deposit, withdrawal, transfer or adjustment. To has received a transfer.
	Number string `json:"number,omitempty"`
	To     string `json:"to,omitempty"`
}

// The types of message, beside those of adjustments.
const (
	TypePaid     = "payment.paid"
	TypeRefunded = "refund.refunded"
)

// Sender is safe for concurrent use.
type Sender struct {
	Store    *store.Store
	Settings *settings.Source
	Client   *signing.Client
	// Publish writes messages to a Kafka topic, and returns once it has all of them. It may be nil.
	Publish func(ctx context.Context, topic string, keys []string, values [][]byte) error
	// Terms returns the settlement currency and gross of each message of some channel payments, by its id.
	Terms func(ctx context.Context, payments []string) (map[string]accounting.Terms, error)
	// EditNotices changes the notices of another package's document, and commits it. It has a function for each such kind.
	EditNotices map[string]func(ctx context.Context, account string, edit func(Notices) error) error
	Log         *slog.Logger

	pauses   sync.Map // see pausedUntil
	accepted sync.Map // when each URL last accepted a message
}

// LocalReader reads this region's database.
type LocalReader interface {
	Local(ctx context.Context, id string) (a store.Account, isHome bool, _ error)
}

// OfBatch reads a batch's messages from this region's database.
func OfBatch(ctx context.Context, from LocalReader, account string) ([]Message, error) {
	a, _, err := from.Local(ctx, account)
	if err == nil && a.Version == 0 {
		err = errors.New("it has not reached this region yet")
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", account, err)
	}
	b, err := store.Decode[struct{ Messages []Message }](a)
	return b.Messages, err
}
