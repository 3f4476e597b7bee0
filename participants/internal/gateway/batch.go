package gateway

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/inventory"
)

// batch is a numbered part of a merchant's history. It never changes. Its Legs are the postings of its balance payments and refunds;
// a channel payment has its own.
type batch struct {
	// Before counts the messages of the earlier batches.
	Before   int64       `json:"before,omitempty"`
	Messages []message   `json:"messages"`
	Legs     []books.Leg `json:"legs,omitempty"`
}

// message is what subscribers receive for a payment or refund.
type message struct {
	event
	Method channel.Kind     `json:"method"`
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
}

// The types of message, beside those of adjustments.
const (
	typePaid     = "payment.paid"
	typeRefunded = "refund.refunded"
)

// messages returns one message for each movement of the payment's money.
func (p *payment) messages() (all []message) {
	times := map[string]time.Time{p.ID: p.PaidAt}
	for _, r := range p.Refunds {
		times[r.ID] = r.RefundedAt
	}
	for _, a := range p.Adjustments {
		times[a.eventID()] = a.At
	}
	for _, n := range p.Notices {
		at := times[n.Event.ID]
		if at.IsZero() {
			continue
		}
		m := message{event: n.Event, Method: p.Request.Method, Buyer: p.Request.Payer, TopUp: p.Request.TopUp, AtMS: at.UnixMilli()}
		m.Merchant = cmp.Or(p.Claimant, p.Merchant)
		if m.Type == typePaid {
			m.Fee = p.Terms.Fee
		}
		all = append(all, m)
	}
	return all
}

// bookingIndex implements store.Index. It derives nothing from a damaged document, whose checksum makes drift report it.
type bookingIndex struct{}

func (bookingIndex) Booked(account string, r store.Record) (ids []string, before int64) {
	var b struct {
		Before   int64
		Messages []struct{ ID string }
	}
	if kind, _, _ := store.Split(account); kind != kindBatch || json.Unmarshal([]byte(r.Data), &b) != nil {
		return nil, 0
	}
	for _, m := range b.Messages {
		ids = append(ids, m.ID)
	}
	return ids, b.Before
}

func (bookingIndex) MayWantBooking(account string) bool {
	kind, _, _ := store.Split(account)
	return kind == kindPayment
}

func (x bookingIndex) Unbooked(account string, r store.Record) (items []outbox.Item) {
	var p payment
	if !x.MayWantBooking(account) || !strings.Contains(r.Data, `"legs":`) || json.Unmarshal([]byte(r.Data), &p) != nil {
		return nil
	}
	for _, m := range p.messages() {
		item := outbox.Item{Merchant: p.Merchant, ID: m.ID, Account: account, AtMS: m.AtMS}
		if p.Claimant != "" {
			item.AtMS = outbox.Always
		}
		items = append(items, item)
	}
	return items
}

// localBatch reads a batch from this region's database.
func (s *Service) localBatch(ctx context.Context, account string) (batch, error) {
	a, _, err := s.store.Local(ctx, account)
	if err == nil && a.Version == 0 {
		err = errors.New("it has not reached this region yet")
	}
	if err != nil {
		return batch{}, fmt.Errorf("read %s: %w", account, err)
	}
	return decode[batch](a)
}
