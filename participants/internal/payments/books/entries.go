package books

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// This file turns the items of an outbox into entries. An item that fails stays listed and holds up no other.

// addChannelEntries needs no check of durability, because every step of a channel payment is global.
func (s *Keeper) addChannelEntries(ctx context.Context, ledgers map[string]*ledger, items []outbox.Item) (failure error) {
	var ids []string
	for _, item := range items {
		ids = append(ids, item.Account)
	}
	found, err := s.Store.LocalAll(ctx, slices.Compact(ids))
	if err != nil {
		return fmt.Errorf("read %d payments: %w", len(ids), err)
	}
	for _, item := range items {
		merchant, _, movements, err := s.Movements(found[item.Account].State)
		posted, postedErr := s.ChannelEntries(found[item.Account].State)
		failure = cmp.Or(failure, found[item.Account].Err, err, postedErr)
		posting := accounting.Counters{}
		for _, e := range posted {
			if e.ID == item.ID && e.Tracked {
				posting.Add(e.Unbooked(), -1)
			}
		}
		for _, m := range movements {
			if l := ledgers[item.Merchant]; m.ID == item.ID && merchant == l.id {
				l.entries = append(l.entries, entry{Message: m, posting: posting})
			}
		}
	}
	for _, l := range ledgers {
		if err := s.addItems(ctx, l.entries); err != nil {
			l.entries = nil
			failure = cmp.Or(failure, fmt.Errorf("read the reservations of %q: %w", l.name, err))
		}
	}
	return failure
}

// addItems gives channel payments the articles that they have sold.
func (s *Keeper) addItems(ctx context.Context, entries []entry) error {
	orders := map[int]string{}
	for i, e := range entries {
		switch isSale := e.TopUp == "" && (e.Type == messages.TypePaid || e.Type == "payment.booked"); {
		case isSale && e.Order != "":
			orders[i] = core.ReservationAccount(e.Merchant, e.Order)
		case isSale:
			orders[i] = core.OrderID(e.Merchant, e.OrderNo)
		}
	}
	items, err := s.Balances.ReservedItems(ctx, slices.Collect(maps.Values(orders)))
	for i, order := range orders {
		entries[i].Items = items[order]
	}
	return err
}

func (s *Keeper) addBalanceEntries(ctx context.Context, sinceMS int64, c *settings.Settings, ledgers map[string]*ledger, items []outbox.Item) error {
	durable, failure := s.Balances.DurableEntries(ctx, items)
	slices.SortStableFunc(durable, func(a, b core.Entry) int { return cmp.Compare(a.AtMS, b.AtMS) })
	histories := map[*ledger]settings.History{}
	for _, e := range durable {
		l := ledgers[e.Merchant]
		if e.Transfer != nil {
			l.entries = append(l.entries, transferEntry(e))
			continue
		}
		if _, isRead := histories[l]; !isRead {
			history, err := s.historyFrom(ctx, l.id, e)
			histories[l] = history
			failure = cmp.Or(failure, err)
		}
		if len(histories[l]) == 0 {
			continue
		}
		priced, err := s.price(ctx, c, histories[l].At(e.AtMS), e, e.Imported || e.AtMS < sinceMS)
		if err != nil {
			failure = cmp.Or(failure, fmt.Errorf("entry %s: %w", e.ID, err))
			continue
		}
		l.entries = append(l.entries, priced)
	}
	return failure
}

// historyFrom returns a merchant's settings since its oldest entry, or none while they are changing.
// A merchant that has only a balance account gets settings without fees or keys, so that it is settled.
func (s *Keeper) historyFrom(ctx context.Context, merchant string, oldest core.Entry) (settings.History, error) {
	history, err := s.Settings.History(ctx, merchant, oldest.AtMS)
	if err == nil && len(history) == 0 {
		if err = s.Settings.AddDefaultMerchant(ctx, oldest.Merchant, oldest.Currency); err == nil {
			history, err = s.Settings.History(ctx, merchant, oldest.AtMS)
		}
	}
	if err != nil && !errors.Is(err, store.ErrConflict) {
		return nil, fmt.Errorf("read the fees of %q: %w", oldest.Merchant, err)
	}
	return history, nil
}

// price returns the posting and the message of a balance payment or refund. Earlier income and duplicates carry no fee.
func (s *Keeper) price(ctx context.Context, c *settings.Settings, m *settings.Merchant, e core.Entry, earlier bool) (out entry, err error) {
	out.Message = messages.Message{Method: accounting.Balance, Buyer: e.Buyer, Items: e.Items, AtMS: e.AtMS, Earlier: earlier, Event: messages.Event{
		ID: e.ID, Type: messages.TypePaid, Merchant: e.Merchant, Payment: e.Payment, OrderNo: e.OrderNo, RefundNo: e.RefundNo, Amount: e.Amount, Currency: e.Currency,
	}}
	day, fee := c.Day(time.UnixMilli(e.AtMS)), m.FeeOf(accounting.Balance)
	if earlier { // One day keeps the book's counters few.
		day, fee = c.Day(s.Store.Now()), accounting.Price{}
	}
	if e.Duplicate {
		out.Reason = "duplicate"
		fee = accounting.Price{}
	}
	sale := accounting.Sale{Currency: e.Currency, Amount: e.Amount, Terms: accounting.AtPar(e.Amount, e.Currency, fee)}
	if e.Charge == "" {
		_, out.posting = sale.Paid(day)
		out.Fee = sale.Terms.Fee
		out.FeeVersion = m.Version
		out.income = e.Amount
		return out, nil
	}
	out.Type = messages.TypeRefunded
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
func (s *Keeper) bookedFee(ctx context.Context, id string) (int64, error) {
	found, err := s.Store.Booked(ctx, []string{id})
	if err != nil || found[id] == "" {
		return 0, err
	}
	batched, err := messages.OfBatch(ctx, s.Store, found[id])
	for _, m := range batched {
		if m.ID == id {
			return m.Fee, nil
		}
	}
	return 0, cmp.Or(err, fmt.Errorf("%s lacks entry %s, although gateway_booked names it", found[id], id))
}
