package shop

import (
	"context"
	"database/sql"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/inventory"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// Entry is a committed payment or refund, as the merchant's book and the subscribers see it.
type Entry struct {
	// ID is the same in every region and for every retry. Charge is the ID of a refund's payment.
	ID, Charge                           string
	Merchant, Payment, OrderNo, RefundNo string
	Buyer, Currency                      string
	Amount, AtMS                         int64
	Items                                []inventory.Item
	// Duplicate marks a second charge of an order, and the refund that returns it.
	Duplicate, Imported bool

	question string // see postedQuestion
}

// EntryID identifies one transaction of a payment. It is part of the stored format.
func EntryID(paymentID, gid string) string { return paymentID + "-" + digest(gid)[:12] }

// entries omits a commit until the log has its time.
func (a account) entries() (all []Entry) {
	for _, e := range a.Events.where(event.movesMoney) {
		charge := e
		if e.Refund != nil {
			charge = a.committed(e.Refund.Charge)
		}
		atMS, known := a.committedAt(e)
		if charge.Pay == nil || !known {
			continue
		}
		_, ref, merchant := splitID(e.Account)
		idOf := func(e event) string { return EntryID(paymentPrefix+ref, e.Gid) }
		entry := Entry{
			ID: idOf(e), Merchant: merchant, Payment: paymentPrefix + ref, OrderNo: charge.Pay.OrderNo, Buyer: charge.Pay.Buyer, Currency: charge.Pay.Currency,
			AtMS: atMS, Imported: e.Imported, question: e.postedQuestion(),
		}
		if r := e.Refund; r != nil {
			entry.Charge, entry.RefundNo = idOf(charge), r.RefundNo
			entry.Amount, entry.Items, entry.Duplicate = r.Amount, r.Items, r.Duplicate
		} else {
			entry.Amount, entry.Items = e.Pay.Amount, slices.Concat(e.Pay.Items, e.Reserved)
			entry.Duplicate = e.Gid != a.charge().Gid
		}
		all = append(all, entry)
	}
	return all
}

func (a account) committedAt(e event) (atMS int64, known bool) {
	if e.Stamp != nil {
		return e.Stamp.AtMS, true
	}
	o := a.outcome(e.operation)
	return max(o.decidedMS, o.createdMS), o.complete
}

// listEntries adds the entries of written orders to the outbox.
func (s *Service) listEntries(ctx context.Context, tx *sql.Tx, written []replicated.Row[account]) error {
	if s.outbox == nil {
		return nil
	}
	var items []outbox.Item
	for _, row := range written {
		items = append(items, row.State.outboxItems(row.ID)...)
	}
	return s.outbox.Add(ctx, tx, items)
}

func (a account) outboxItems(id string) (items []outbox.Item) {
	for _, e := range a.entries() {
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
	ids = slices.DeleteFunc(ids, func(id string) bool {
		kind, _, _ := splitID(id)
		return kind != kindOrder
	})
	if len(ids) == 0 {
		return page, nil
	}
	orders, err := s.accounts.ReadAll(ctx, ids)
	if err != nil {
		return page, fmt.Errorf("read %d orders: %w", len(ids), err)
	}
	for _, id := range ids {
		page.Incomplete = page.Incomplete || orders[id].Err != nil
		page.Items = append(page.Items, orders[id].State.outboxItems(id)...)
	}
	return page, nil
}

// EachOutbox visits the outbox of each database, also after a failure.
func (s *Service) EachOutbox(visit func(*outbox.Outbox) error) error {
	return s.eachDatabase(func(database *Service) error { return visit(database.outbox) })
}

// Relist adds the entries of a page of a merchant's orders to this region's outbox, and returns their ids. next is "" after the last page.
func (s *Service) Relist(ctx context.Context, merchant, after string) (ids []string, next string, _ error) {
	database, err := s.databaseOf(accountID(kindMerchant, "", merchant))
	if err != nil {
		return nil, "", err
	}
	var items []outbox.Item
	err = database.scan(ctx, "kind = ? AND owner = ? AND ref > ? ORDER BY ref LIMIT 5000", []any{kindOrder, merchant, after}, func(id string, order account) {
		_, next, _ = splitID(id)
		for _, e := range order.entries() {
			ids = append(ids, e.ID)
			items = append(items, outbox.Item{Merchant: merchant, ID: e.ID, Account: id, AtMS: outbox.Always})
		}
	})
	if err != nil {
		return nil, "", fmt.Errorf("list the orders of %q: %w", merchant, err)
	}
	return ids, next, database.outbox.Replace(ctx, items)
}

// DurableEntries returns the entries of those items that survive the loss of a region. The items must be from one outbox.
// A damaged order is left out until drift repair restores it.
func (s *Service) DurableEntries(ctx context.Context, items []outbox.Item) ([]Entry, error) {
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
	var entries []Entry
	for _, item := range items {
		order := orders[item.Account]
		if order.Err != nil {
			s.log.Warn("an order cannot be booked; run lockstep drift run", "account", item.Account, "err", order.Err)
		}
		for _, e := range order.State.entries() {
			if e.ID == item.ID && e.Merchant == item.Merchant {
				entries = append(entries, e)
			}
		}
	}
	return s.keepDurable(ctx, entries)
}
