package balance

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// listEntries adds the entries of written orders to the outbox.
func (s *Service) listEntries(ctx context.Context, tx *sql.Tx, written []replicated.Row[core.Account]) error {
	if s.outbox == nil {
		return nil
	}
	var items []outbox.Item
	for _, row := range written {
		items = append(items, outboxItems(row.ID, row.State)...)
	}
	return s.outbox.Add(ctx, tx, items)
}

func outboxItems(id string, a core.Account) (items []outbox.Item) {
	for _, e := range core.EntriesOf(id, a) {
		if e.Transfer != nil { // It is booked even if it is older than the books.
			e.AtMS = outbox.Always
		}
		if !e.Imported {
			items = append(items, outbox.Item{Merchant: e.Merchant, ID: e.ID, Account: id, AtMS: e.AtMS})
		}
	}
	return items
}

// deriveItems is the outbox.Source of this database.
func (s *Service) deriveItems(ctx context.Context, fromMS, beforeMS int64) (page outbox.Derived, err error) {
	var ids []string
	if ids, page.NextMS, err = s.accounts.PostedTo(ctx, fromMS, beforeMS); err != nil {
		return page, err
	}
	ids = slices.DeleteFunc(ids, func(id string) bool { return !isListed(id) })
	if len(ids) == 0 {
		return page, nil
	}
	orders, err := s.accounts.ReadAll(ctx, ids)
	if err != nil {
		return page, fmt.Errorf("read %d orders: %w", len(ids), err)
	}
	for _, id := range ids {
		page.Incomplete = page.Incomplete || orders[id].Err != nil
		page.Items = append(page.Items, outboxItems(id, orders[id].State)...)
	}
	return page, nil
}

// EachOutbox visits the outbox of each database, also after a failure.
func (s *Service) EachOutbox(visit func(*outbox.Outbox) error) error {
	return s.eachDatabase(func(database *Service) error { return visit(database.outbox) })
}

// Relist adds the entries of a page of a merchant's orders to this region's outbox, and returns their ids. next is "" after the last page.
func (s *Service) Relist(ctx context.Context, merchant, after string) (ids []string, next string, _ error) {
	database, err := s.databaseOf(core.AccountID(core.KindMerchant, "", merchant))
	if err != nil {
		return nil, "", err
	}
	var items []outbox.Item
	err = database.scan(ctx, "kind = ? AND owner = ? AND ref > ? ORDER BY ref LIMIT 5000", []any{core.KindOrder, merchant, after}, func(id string, order core.Account) {
		_, next, _ = core.SplitID(id)
		for _, e := range order.Entries() {
			ids = append(ids, e.ID)
			items = append(items, outbox.Item{Merchant: merchant, ID: e.ID, Account: id, AtMS: outbox.Always})
		}
	})
	if err != nil {
		return nil, "", fmt.Errorf("list the orders of %q: %w", merchant, err)
	}
	return ids, next, database.outbox.Replace(ctx, items)
}

// DurableEntries returns those of Entries that survive the loss of a region.
func (s *Service) DurableEntries(ctx context.Context, items []outbox.Item) ([]core.Entry, error) {
	entries, err := s.Entries(ctx, items)
	if err != nil {
		return nil, err
	}
	isGlobal := func(e core.Entry) bool { return e.Transfer != nil }
	durable, err := s.keepDurable(ctx, slices.DeleteFunc(slices.Clone(entries), isGlobal))
	return append(durable, slices.DeleteFunc(entries, func(e core.Entry) bool { return !isGlobal(e) })...), err
}

// Entries reads the items' entries from this region's database. The items must be from one outbox.
// A damaged order is left out until drift repair restores it.
func (s *Service) Entries(ctx context.Context, items []outbox.Item) ([]core.Entry, error) {
	database, err := s.databaseOf(items[0].Account)
	if err != nil {
		return nil, err
	}
	var ids []string
	for _, item := range items {
		ids = append(ids, item.Account)
	}
	orders, err := database.accounts.ReadAll(ctx, slices.Compact(ids))
	if err != nil {
		return nil, fmt.Errorf("read %d orders: %w", len(ids), err)
	}
	var entries []core.Entry
	for _, item := range items {
		order := orders[item.Account]
		if order.Err != nil {
			s.log.Warn("an order cannot be booked; run lockstep drift run", "account", item.Account, "err", order.Err)
		}
		for _, e := range core.EntriesOf(item.Account, order.State) {
			if e.ID == item.ID && e.Merchant == item.Merchant {
				entries = append(entries, e)
			}
		}
	}
	return entries, nil
}
