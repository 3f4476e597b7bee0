package books

import (
	"encoding/json"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// Batch is a numbered part of a merchant's history. It never changes. Its Legs are the postings of its balance payments and refunds;
// a channel payment has its own.
type Batch struct {
	// Before counts the messages of the earlier batches.
	Before   int64              `json:"before,omitempty"`
	Messages []messages.Message `json:"messages"`
	Legs     []accounting.Leg   `json:"legs,omitempty"`
}

// Index implements store.Index. It derives nothing from a damaged document, whose checksum makes drift report it.
type Index struct{ Movements MovementsFunc }

// Booked implements store.Index.
func (Index) Booked(account string, r store.Record) (ids []string, before int64) {
	var b struct {
		Before   int64
		Messages []struct{ ID string }
	}
	if kind, _, _ := store.Split(account); kind != store.KindBatch || json.Unmarshal([]byte(r.Data), &b) != nil {
		return nil, 0
	}
	for _, m := range b.Messages {
		ids = append(ids, m.ID)
	}
	return ids, b.Before
}

// MayWantBooking implements store.Index.
func (Index) MayWantBooking(account string) bool {
	kind, _, _ := store.Split(account)
	return kind == store.KindPayment
}

// Unbooked implements store.Index.
func (x Index) Unbooked(account string, r store.Record) (items []outbox.Item) {
	if !x.MayWantBooking(account) || !strings.Contains(r.Data, `"legs":`) {
		return nil
	}
	merchant, hasClaim, all, err := x.Movements(store.Account{Record: r})
	if err != nil {
		return nil
	}
	for _, m := range all {
		item := outbox.Item{Merchant: merchant, ID: m.ID, Account: account, AtMS: m.AtMS}
		if hasClaim {
			item.AtMS = outbox.Always
		}
		items = append(items, item)
	}
	return items
}
