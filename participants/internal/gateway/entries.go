package gateway

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/internal/shop"
)

// This file turns the items of an outbox into entries. An item that fails stays listed and holds up no other.

// addChannelEntries needs no check of durability, because every step of a channel payment is global.
func (s *Service) addChannelEntries(ctx context.Context, ledgers map[string]*ledger, items []outbox.Item) (failure error) {
	var ids []string
	for _, item := range items {
		ids = append(ids, item.Account)
	}
	found, err := s.store.LocalAll(ctx, slices.Compact(ids))
	if err != nil {
		return fmt.Errorf("read %d payments: %w", len(ids), err)
	}
	for _, item := range items {
		p, err := decode[payment](found[item.Account].State)
		failure = cmp.Or(failure, found[item.Account].Err, err)
		for _, m := range p.messages() {
			if l := ledgers[item.Merchant]; m.ID == item.ID && p.Merchant == l.id {
				l.entries = append(l.entries, entry{message: m})
			}
		}
	}
	return failure
}

func (s *Service) addBalanceEntries(ctx context.Context, j *joining, c *settings, ledgers map[string]*ledger, items []outbox.Item) error {
	durable, failure := s.Balances.DurableEntries(ctx, items)
	for _, e := range durable {
		l := ledgers[e.Merchant]
		priced, err := s.price(ctx, c, l.id, e, e.Imported || e.AtMS < j.BookFromMS)
		if err != nil {
			failure = cmp.Or(failure, fmt.Errorf("entry %s: %w", e.ID, err))
			continue
		}
		l.entries = append(l.entries, priced)
	}
	return failure
}

// price returns the posting and the message of a balance payment or refund. Earlier income and duplicates carry no fee.
func (s *Service) price(ctx context.Context, c *settings, merchant string, e shop.Entry, earlier bool) (out entry, _ error) {
	m, err := s.merchants.get(ctx, s, merchantAccount(merchant))
	if err == nil && m == nil {
		m, err = s.addDefaultMerchant(ctx, e.Merchant, e.Currency)
	}
	if err != nil {
		return out, err
	}
	out.message = message{Method: books.Balance, Buyer: e.Buyer, Items: e.Items, AtMS: e.AtMS, Earlier: earlier, event: event{
		ID: e.ID, Type: typePaid, Merchant: e.Merchant, Payment: e.Payment, OrderNo: e.OrderNo, RefundNo: e.RefundNo, Amount: e.Amount, Currency: e.Currency,
	}}
	day, fee := c.day(time.UnixMilli(e.AtMS)), m.fee(books.Balance)
	if earlier { // One day keeps the book's counters few.
		day, fee = c.day(s.now()), books.Price{}
	}
	if e.Duplicate {
		out.Reason = "duplicate"
		fee = books.Price{}
	}
	sale := books.Sale{Currency: e.Currency, Amount: e.Amount, Terms: books.AtPar(e.Amount, e.Currency, fee)}
	if e.Charge == "" {
		_, out.posting = sale.Paid(day)
		out.Fee = sale.Terms.Fee
		out.income = e.Amount
		return out, nil
	}
	out.Type = typeRefunded
	out.income = -e.Amount
	if _, out.posting, err = sale.Refunded(day, 0, e.Amount); err != nil || !e.Duplicate {
		return out, err
	}
	sale.Terms.Fee, err = s.bookedFee(ctx, e.Charge) // It may have been booked before it turned out to be a duplicate.
	out.posting.Add(sale.FeeReturned(day), 1)
	out.Fee = -sale.Terms.Fee
	return out, err
}

// bookedFee returns 0 for an entry that is not booked.
func (s *Service) bookedFee(ctx context.Context, id string) (int64, error) {
	found, err := s.store.Booked(ctx, []string{id})
	if err != nil || found[id] == "" {
		return 0, err
	}
	b, err := s.localBatch(ctx, found[id])
	for _, m := range b.Messages {
		if m.ID == id {
			return m.Fee, nil
		}
	}
	return 0, cmp.Or(err, fmt.Errorf("%s lacks entry %s, although gateway_booked names it", found[id], id))
}
