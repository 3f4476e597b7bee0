package payments

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/listing"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	api "github.com/lockstep-tx/lockstep/participants/payment"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file serves the lists of payments and a buyer's history. They merge the indexes of this region's databases.

type paymentPage struct {
	Payments []*listing.Payment `json:"payments"`
	Next     string             `json:"next,omitempty"`
}

var paymentFilters = []string{"buyer", "method", "state", "from", "to"}

// getPayments serves an operator's GET /payments.
func (s *Service) getPayments(r *http.Request) (any, error) {
	if s.Balances == nil || r.URL.Query().Has("order_no") {
		return jsonapi.List(s.getAnyPayment, "merchant", "order_no")(r)
	}
	limit, err := checkList(r, append([]string{"merchant"}, paymentFilters...)...)
	if err != nil {
		return nil, err
	}
	name := r.URL.Query().Get("merchant")
	id := s.merchantID(name)
	if name != "" { // It may be an alias. The replica is enough, because it has the merchant before that has signed anything.
		stored, _, err := s.store.Local(r.Context(), store.MerchantAccount(id))
		m, decodeErr := store.Decode[*settings.Merchant](stored)
		if err := cmp.Or(err, decodeErr); err != nil {
			return nil, err
		}
		name = m.BalanceID(name)
	}
	return s.listPayments(r, id, name, listing.States, limit)
}

// getOwnPayments serves a merchant's GET /v1/payments. A refused balance payment is between the buyer and the checkout.
func (s *Service) getOwnPayments(r *http.Request, from gateway.Caller) (any, error) {
	if s.Balances == nil || r.URL.Query().Has("order_no") {
		return s.getPayment(r, from)
	}
	limit, err := checkList(r, paymentFilters...)
	if err != nil {
		return nil, err
	}
	states := slices.DeleteFunc(slices.Clone(listing.States), func(state string) bool { return state == string(api.Refused) })
	page, err := s.listPayments(r, from.ID, from.BalanceID(from.ID), states, limit)
	if err != nil {
		return nil, err
	}
	for _, p := range page.Payments {
		p.Merchant = from.ID
	}
	return page, nil
}

// listPayments takes a merchant's id and its name in the balance API, or "" for all merchants.
func (s *Service) listPayments(r *http.Request, id, name string, states []string, limit int) (*paymentPage, error) {
	if err := cmp.Or(checkOneOf(r, "method", listing.Methods), checkOneOf(r, "state", states)); err != nil {
		return nil, err
	}
	query := r.URL.Query()
	balances, channels := listing.Query{Merchant: name, Buyer: query.Get("buyer")}, listing.Query{Merchant: id, Buyer: query.Get("buyer")}
	for _, method := range listing.Methods {
		q := &channels
		if method == accounting.Balance {
			q = &balances
		}
		for _, state := range states {
			if cmp.Or(query.Get("method"), method) == method && cmp.Or(query.Get("state"), state) == state {
				q.Classes = append(q.Classes, listing.PaymentClasses(method, state)...)
			}
		}
	}
	items, next, err := s.page(r, balances, channels, limit)
	page := &paymentPage{Payments: make([]*listing.Payment, len(items)), Next: next}
	for i, item := range items {
		page.Payments[i] = item.Payment
	}
	return page, err
}

// page returns the items in the request's range, and the cursor of the next page or "".
func (s *Service) page(r *http.Request, balances, channels listing.Query, limit int) (items []listing.Item, next string, _ error) {
	in, err := s.rangeOf(r)
	if err != nil {
		return nil, "", err
	}
	if err := storecheck.UnlessUnconfirmed(s.checkStores(r.Context())); err != nil {
		return nil, "", err
	}
	queries, err := s.Balances.Queries(balances)
	if err != nil {
		return nil, "", err
	}
	channels.Index = s.store.Listing
	items, more, err := listing.Page(r.Context(), append(queries, channels), in, limit)
	if more {
		next = s.cursorAfter(r, items[len(items)-1])
	}
	return items, next, err
}

type historyPage struct {
	Entries []*listing.Movement `json:"entries"`
	Next    string              `json:"next,omitempty"`
}

// getHistory serves GET /buyers/{id}/history. All of its entries add up to the buyer's balance.
func (s *Service) getHistory(r *http.Request) (any, error) {
	limit, err := checkList(r, "from", "to")
	if err != nil {
		return nil, err
	}
	opening, err := s.Balances.BuyersOpening(r.Context(), r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	q := listing.Query{Buyer: r.PathValue("id"), Classes: []listing.Class{listing.Moved, listing.PaidAndMoved}}
	items, next, err := s.page(r, q, q, limit)
	if err != nil {
		return nil, err
	}
	page := historyPage{Entries: []*listing.Movement{}, Next: next}
	for _, item := range items {
		item.Movement.Currency = cmp.Or(item.Movement.Currency, opening.Currency)
		page.Entries = append(page.Entries, item.Movement)
	}
	switch {
	case next != "", opening.Balance == 0, r.URL.Query().Has("from"):
	case len(items) == limit:
		page.Next = s.cursorAfter(r, items[limit-1])
	default:
		page.Entries = append(page.Entries, &listing.Movement{ID: "opening", Type: "opening", Amount: opening.Balance, Currency: opening.Currency})
	}
	return page, nil
}

// checkListings is the background check of the indexes. It returns the pause before the next.
func (s *Service) checkListings(ctx context.Context) (time.Duration, error) {
	if err := s.checkStores(ctx); err != nil {
		return time.Second, storecheck.UnlessUnconfirmed(err)
	}
	err := errors.Join(s.Balances.EachListing(func(index *listing.Index) error { return index.Check(ctx) }), s.store.Listing.Check(ctx))
	if err != nil {
		err = fmt.Errorf("check the indexes of the lists: %w", err)
	}
	return listing.CheckEvery, err
}

// CheckTables fails if a database could not be opened, or if its user could not set up the index of the lists.
func (s *Service) CheckTables() error {
	return errors.Join(s.Balances.EachListing((*listing.Index).Denied), s.store.Listing.Denied())
}

// whenListed turns listing.ErrNotReady into a problem. Its text names only a table.
func whenListed(err error) error {
	if errors.Is(err, listing.ErrNotReady) {
		return problem.New(http.StatusServiceUnavailable, "unavailable", "The list is not available yet", "", "%v", err)
	}
	return err
}
