package payments

import (
	"cmp"
	"maps"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/firstn"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/storecheck"
)

// This file serves the list of merchants, and a merchant's settlements and balance.

type listedMerchant struct {
	ID       string             `json:"id"`
	Settings *settings.Merchant `json:"settings"`
}

type merchantPage struct {
	Merchants []listedMerchant `json:"merchants"`
	Next      string           `json:"next,omitempty"`
}

// getMerchants reads all merchants of this region, because databases differ in how they sort ids. It reads no order.
func (s *Service) getMerchants(r *http.Request) (any, error) {
	limit, err := checkList(r)
	if err != nil {
		return nil, err
	}
	if err := storecheck.UnlessUnconfirmed(s.checkStores(r.Context())); err != nil {
		return nil, err
	}
	after, first, seen := r.URL.Query().Get("after"), firstn.New[*settings.Merchant](limit), map[string]bool{}
	offer := func(name string, m *settings.Merchant) {
		if name > after && !seen[name] {
			first.Add(name, m)
		}
		seen[name] = true
	}
	err = s.store.Scan(r.Context(), "kind = ? AND updated_ms > 0", []any{store.KindMerchant}, func(account string, a store.Account) error {
		_, _, id := store.Split(account)
		m, err := store.Decode[settings.Merchant](a)
		offer(m.BalanceID(id), &m)
		return err
	})
	if err == nil && s.Balances != nil { // A merchant that was opened only as an account gets its settings with its first booking.
		err = s.Balances.EachMerchant(r.Context(), func(name, currency string) {
			if !settings.IsAlias(name) {
				offer(name, settings.DefaultMerchant(name, currency))
			}
		})
	}
	page := merchantPage{Merchants: []listedMerchant{}}
	for name, m := range first.All() {
		if m.PublicKeys == nil {
			m.PublicKeys = []string{}
		}
		page.Merchants = append(page.Merchants, listedMerchant{name, m})
		if first.Omitted() > 0 {
			page.Next = name
		}
	}
	return page, err
}

// forMerchantInPath gives f the id of a merchant that exists.
func (s *Service) forMerchantInPath(f func(r *http.Request, merchant string) (any, error)) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		id, _, _, err := s.findMerchant(r.Context(), r.PathValue("id"))
		if err != nil {
			return nil, err
		}
		return f(r, id)
	}
}

// forCaller gives f the id of the merchant that has signed the request.
func forCaller(f func(r *http.Request, merchant string) (any, error)) func(*http.Request, gateway.Caller) (any, error) {
	return func(r *http.Request, from gateway.Caller) (any, error) { return f(r, from.ID) }
}

func (s *Service) getSettlements(r *http.Request, merchant string) (any, error) {
	limit, err := checkList(r)
	if err != nil {
		return nil, err
	}
	return s.books.ListSettlements(r.Context(), merchant, r.URL.Query().Get("after"), limit)
}

// ownBalance is the answer of a merchant's GET /v1/balance.
type ownBalance struct {
	Merchant  string           `json:"merchant"`
	LastCycle string           `json:"last_cycle,omitempty"`
	Held      bool             `json:"payouts_held,omitempty"`
	Balances  []currencyAmount `json:"balances"`
}

type currencyAmount struct {
	Currency string `json:"currency"`
	// Unsettled is booked and not paid out, after fees. Unbooked has the balance payments and refunds that will follow, before fees.
	Unsettled int64 `json:"unsettled"`
	Unbooked  int64 `json:"unbooked"`
	PaidOut   int64 `json:"paid_out"`
}

func (s *Service) getOwnBalance(r *http.Request, from gateway.Caller) (any, error) {
	if err := jsonapi.CheckQuery(r); err != nil {
		return nil, err
	}
	totals, err := s.books.Totals(r.Context(), from.ID)
	if err != nil {
		return nil, err
	}
	joined, err := s.joined(r.Context())
	unbooked := map[string]int64{from.Currency: 0}
	if joined != nil {
		var currency string
		var income int64
		currency, income, err = s.Balances.Income(r.Context(), from.BalanceID(from.ID))
		unbooked[cmp.Or(currency, from.Currency)] = income - totals.Income
	}
	unsettled, paidOut := totals.Balances[accounting.Merchant], totals.Balances[accounting.Payouts]
	currencies := maps.Clone(unbooked)
	maps.Copy(currencies, unsettled)
	maps.Copy(currencies, paidOut)
	answer := ownBalance{Merchant: from.ID, LastCycle: totals.LastCycle, Held: totals.Hold != nil}
	for _, code := range slices.Sorted(maps.Keys(currencies)) {
		answer.Balances = append(answer.Balances, currencyAmount{code, unsettled[code], unbooked[code], paidOut[code]})
	}
	return answer, err
}
