package books

import (
	"cmp"
	"encoding/json"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// Batch is a numbered part of a merchant's history. It never changes. Its Legs are the postings of its entries,
// except that a channel payment has its own.
type Batch struct {
	// Before counts the messages of the earlier batches.
	Before   int64              `json:"before,omitempty"`
	Messages []messages.Message `json:"messages"`
	Legs     []accounting.Leg   `json:"legs,omitempty"`
	// Days has the business days of the balance payments and refunds, by the position from which each applies. Older releases wrote none.
	Days map[int]string `json:"days,omitempty"`
	// Manual describes the entries that are no payment or refund, by position.
	Manual map[int]*Manual `json:"manual,omitempty"`
}

func daysOf(entries []entry) map[int]string {
	days, current := map[int]string{}, ""
	for i, e := range entries {
		if day := e.posting.Day(); day != "" && day != current {
			days[i], current = day, day
		}
	}
	return days
}

// Entries returns what a batch has posted. It was written at a time.
func (b Batch) Entries(createdMS int64) (all []accounting.Entry) {
	var day string
	for i, m := range b.Messages {
		day = cmp.Or(b.Days[i], day)
		dayMS := m.AtMS
		if m.Earlier {
			dayMS = createdMS
		}
		e := accounting.Entry{
			ID: m.ID, Type: m.Type, Method: string(m.Method), Payment: m.Payment, OrderNo: m.OrderNo, RefundNo: m.RefundNo, AtMS: m.AtMS,
			Day: day, DayMS: dayMS, OtherDayMS: dayMS, PostedMS: createdMS, LatestMS: createdMS, Batched: true,
			Merchant: m.Merchant, Buyer: m.Buyer, Number: m.Number, FeeVersion: m.FeeVersion,
		}
		switch manual := b.Manual[i]; {
		case manual != nil:
			e.Line, e.Legs, e.Author, e.Rate = manual.Line, manual.Legs, manual.Author, manual.Rate
			e.ChannelNo, e.Case = manual.ChannelNo, manual.Case
		case m.Method == accounting.Balance:
			e.Line, e.Legs = balancePosting(m)
			e.Rate = "1"
		default:
			continue
		}
		all = append(all, e)
	}
	return all
}

func balancePosting(m messages.Message) (accounting.Line, []accounting.Leg) {
	line := accounting.Line{Channel: accounting.Balance, Currency: m.Currency, SettlementCurrency: m.Currency, Fees: m.Fee}
	if m.Type == messages.TypePaid {
		line.Payments, line.Amount, line.Gross = 1, m.Amount, m.Amount
	} else {
		line.Refunds, line.RefundAmount, line.Refunded = 1, m.Amount, m.Amount
	}
	line.Net = line.Gross - line.Fees - line.Refunded
	return line, []accounting.Leg{
		{Account: accounting.Buyers, Currency: m.Currency, Amount: line.Refunded - line.Gross},
		{Account: accounting.Merchant, Currency: m.Currency, Amount: line.Net},
		{Account: accounting.Fees, Currency: m.Currency, Amount: line.Fees},
	}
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
