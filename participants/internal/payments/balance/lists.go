package balance

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/listing"
	"github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// This file gives package listing the balance payments and the buyers' movements, and reads single buyers and the merchants.

const listingTable = "shop_listing"

func (s *Service) openListing(ctx context.Context) (err error) {
	s.listing, err = listing.Open(ctx, s.db, s.dialect, listingTable, listing.Source{
		Table: s.rows, Listed: isListed, PostedTo: s.accounts.PostedTo,
		Derive: func(id string, state []byte) ([]listing.Item, error) {
			var a core.Account
			err := json.Unmarshal(state, &a)
			return itemsOf(id, a), err
		},
	}, s.log)
	return err
}

func isListed(id string) bool {
	kind, _, _ := core.SplitID(id)
	return kind == core.KindOrder || core.LogsTransfers(kind)
}

func (s *Service) writeListing(ctx context.Context, tx *sql.Tx, written []replicated.Row[core.Account]) error {
	if s.listing == nil {
		return nil
	}
	var items []listing.Item
	for _, row := range written {
		if len(row.State.Events) > 0 && isListed(row.ID) {
			items = append(items, itemsOf(row.ID, row.State)...)
		}
	}
	return s.listing.Write(ctx, tx, items)
}

// timeOf returns the zero time for an unknown one.
func timeOf(ms int64) time.Time {
	if ms == 0 {
		return time.Time{}
	}
	return time.UnixMilli(ms).UTC()
}

func itemsOf(id string, a core.Account) (items []listing.Item) {
	moved := func(buyer string, atMS int64, m listing.Movement) {
		m.At = timeOf(atMS)
		items = append(items, listing.Item{Account: id, Name: m.ID, AtMS: atMS, Class: listing.Moved, Merchant: m.Merchant, Buyer: buyer, Movement: &m})
	}
	for _, t := range a.Transfers() {
		m := listing.Movement{ID: t.ID, Type: t.Type, Amount: t.Amount, Number: t.Number, Other: t.To}
		if t.Author != nil {
			m.By, m.Reason = t.Author.By, t.Author.Reason
		}
		if t.Type != core.TransferOpening { // The history takes that from the buyer.
			moved(t.Buyer, t.AtMS, m)
		}
		if t.To != "" {
			m.ID, m.Amount, m.Other = t.ID+"-in", -t.Amount, t.Buyer
			moved(t.To, t.AtMS, m)
		}
		if t.Author != nil {
			items = append(items, listing.ItemOf(id, actionOf(t)))
		}
		if t.Author != nil && t.To != "" {
			received := listing.ItemOf(id, actionOf(t))
			received.Name, received.Class, received.Buyer = received.Name+"-in", listing.Received, t.To
			items = append(items, received)
		}
	}
	for _, e := range a.Entries() {
		m := listing.Movement{ID: e.ID, Type: "payment", Amount: -e.Amount, Currency: e.Currency, Merchant: e.Merchant, Payment: e.Payment, OrderNo: e.OrderNo}
		if e.Charge != "" {
			m.Type, m.Amount, m.Number = "refund", e.Amount, e.RefundNo
		}
		moved(e.Buyer, e.AtMS, m)
	}
	p, createdMS := a.ListedPayment()
	if p == nil {
		return items
	}
	listed := listing.Item{Account: id, AtMS: createdMS, Class: listing.ClassOf(accounting.Balance, string(p.State)), Merchant: p.Merchant, Buyer: p.Buyer, Payment: &listing.Payment{
		ID: p.ID, Merchant: p.Merchant, OrderNo: p.OrderNo, Method: accounting.Balance, State: string(p.State), Reason: p.Reason, Buyer: p.Buyer,
		Amount: p.Amount, Currency: p.Currency, Refunded: p.Refunded, Created: timeOf(createdMS),
	}}
	if p.State != payment.Paid {
		return append(items, listed)
	}
	listed.Payment.PaidAt = timeOf(p.DecidedMS)
	for i, debit := range items {
		if debit.Movement.Amount < 0 && debit.AtMS == createdMS && debit.Buyer == p.Buyer {
			listed.Class, listed.Movement = listing.PaidAndMoved, debit.Movement
			items[i] = listed
			return items
		}
	}
	return append(items, listed)
}

func actionOf(t core.Transfer) accounting.Action {
	action := accounting.Action{
		ID: t.ID, Type: "balance." + t.Type, Author: accounting.Author{By: t.Author.By, Reason: t.Author.Reason, At: timeOf(t.AtMS)},
		Buyer: t.Buyer, Number: t.Number, Amount: t.Amount, Currency: t.Author.Currency,
		Old: accounting.Values{"balance": t.Author.Before}, New: accounting.Values{"balance": t.Author.Before + t.Amount},
	}
	if t.To != "" {
		action.New["to"] = t.To
	}
	return action
}

// Queries returns a query for each database that can have its items.
func (s *Service) Queries(q listing.Query) (all []listing.Query, err error) {
	if q.Merchant != "" {
		if s, err = s.databaseOf(core.AccountID(core.KindMerchant, "", q.Merchant)); err != nil {
			return nil, err
		}
	}
	err = s.EachListing(func(index *listing.Index) error {
		q.Index = index
		all = append(all, q)
		return nil
	})
	return all, err
}

// EachListing visits the index of each database, also after a failure.
func (s *Service) EachListing(visit func(*listing.Index) error) error {
	return s.eachDatabase(func(database *Service) error { return visit(database.listing) })
}

// Buyer is a buyer's account.
type Buyer struct {
	ID       string `json:"id"`
	Status   string `json:"status"`
	Currency string `json:"currency"`
	// Balance is available. Frozen is held by open debits.
	Balance int64 `json:"balance"`
	Frozen  int64 `json:"frozen"`
	Points  int64 `json:"points"`
	// Debt is a negative Balance without its sign.
	Debt int64 `json:"debt,omitempty"`
}

// Buyer reads a buyer in its home.
func (s *Service) Buyer(ctx context.Context, id string) (*Buyer, error) {
	a, err := s.openBuyer(ctx, id)
	if err := cmp.Or(err, asProblem(a.Stale, "")); err != nil {
		return nil, err
	}
	status, _ := a.Status()
	return &Buyer{id, status, a.Opening().Currency, a.Available(), a.Held, a.Points, max(0, -a.Available())}, nil
}

// BuyersOpening never changes, so the replica answers if the home is unavailable.
func (s *Service) BuyersOpening(ctx context.Context, id string) (*core.Opening, error) {
	a, err := s.openBuyer(ctx, id)
	return a.Opening(), err
}

func (s *Service) openBuyer(ctx context.Context, id string) (core.Snapshot, error) {
	named := target{core.KindBuyer, id}
	if err := named.check(core.KindBuyer); err != nil {
		return core.Snapshot{}, err
	}
	v, err := s.load(ctx, named.account())
	a := v[named.account()]
	if err == nil && a.Opening() == nil {
		err = a.Missing(payment.NewProblem("not_found", "id", fmt.Sprintf("buyer %q does not exist", id)))
	}
	return a, asProblem(err, named.account())
}

// EachMerchant visits this region's open merchants in no order.
func (s *Service) EachMerchant(ctx context.Context, visit func(id, currency string)) error {
	return s.scan(ctx, "kind = ?", []any{core.KindMerchant}, func(id string, a core.Account) {
		if _, _, merchant := core.SplitID(id); a.Opening() != nil {
			visit(merchant, a.Opening().Currency)
		}
	})
}
