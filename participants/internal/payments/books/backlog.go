package books

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
)

// Backlog describes the payments and refunds in this region's database that are in no batch yet.
type Backlog struct {
	Entries int
	// IsPartial means that there may be more.
	IsPartial bool
	// OldestMS is the time of the oldest, or 0.
	OldestMS int64
	// Payments and Refunds are the amounts by currency.
	Payments, Refunds map[string]int64
	// ToBuyers is what booking them will add to the account buyers. It includes deposits and withdrawals.
	ToBuyers map[string]int64
}

// Backlog reads at most bookingPage entries of each outbox, so it understates a longer backlog. It changes nothing.
func (s *Keeper) Backlog(ctx context.Context) (Backlog, error) {
	b := Backlog{Payments: map[string]int64{}, Refunds: map[string]int64{}, ToBuyers: map[string]int64{}}
	sinceMS, ok, err := s.Since(ctx)
	if !ok {
		return b, err
	}
	err = s.Outboxes(func(list Outbox) error {
		page, err := list.Page(ctx, outbox.Item{}, bookingPage)
		if err != nil {
			return err
		}
		b.IsPartial = b.IsPartial || len(page) == bookingPage
		items, err := s.withoutBooked(ctx, slices.DeleteFunc(page, func(item outbox.Item) bool { return item.AtMS < sinceMS }))
		if err != nil || len(items) == 0 {
			return err
		}
		for _, item := range items {
			b.Entries++
			if b.OldestMS == 0 || item.AtMS < b.OldestMS {
				b.OldestMS = item.AtMS
			}
		}
		if list == s.ChannelOutbox {
			return s.addChannelAmounts(ctx, b, items)
		}
		entries, err := s.Balances.Entries(ctx, items)
		for _, e := range entries {
			b.OldestMS = min(b.OldestMS, e.AtMS)
			b.ToBuyers[e.Currency] += e.ToBuyers()
			if e.Transfer == nil {
				b.add(e.Charge != "", e.Currency, e.Amount)
			}
		}
		return err
	})
	return b, err
}

func (b Backlog) add(isRefund bool, currency string, amount int64) {
	if isRefund {
		b.Refunds[currency] += amount
	} else {
		b.Payments[currency] += amount
	}
}

func (s *Keeper) addChannelAmounts(ctx context.Context, b Backlog, items []outbox.Item) error {
	accounts, wanted := map[string]bool{}, map[string]bool{}
	for _, item := range items {
		accounts[item.Account], wanted[item.ID] = true, true
	}
	found, failures := s.Store.LocalAll(ctx, slices.Collect(maps.Keys(accounts)))
	for _, payment := range found {
		_, _, movements, err := s.Movements(payment.State)
		failures = errors.Join(failures, payment.Err, err)
		for _, m := range movements {
			if wanted[m.ID] && (m.Type == messages.TypePaid || m.Type == messages.TypeRefunded) {
				b.add(m.Type == messages.TypeRefunded, m.Currency, m.Amount)
			}
		}
	}
	return failures
}
