package payments

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/adjust"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/listing"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/trail"
)

// This file serves the audit trail. It merges the indexes of this region's databases.

// itemsOf returns what a document lists.
func itemsOf(account string, a store.Account) ([]listing.Item, error) {
	switch kind, _, _ := store.Split(account); kind {
	case store.KindAudit:
		return trail.Items(account, a)
	case store.KindAdjustment:
		return adjust.Items(account, a)
	}
	return gateway.Items(account, a)
}

type actionPage struct {
	Actions []*accounting.Action `json:"actions"`
	Next    string               `json:"next,omitempty"`
}

func (s *Service) actionsOf(ctx context.Context, items []listing.Item) (_ []*accounting.Action, err error) {
	actions := make([]*accounting.Action, len(items))
	for i, item := range items {
		actions[i] = item.Action
		if settings.IsAlias(item.Merchant) && err == nil {
			actions[i].MerchantName, err = s.ownName(ctx, item.Merchant)
		}
	}
	return actions, err
}

// getAudit serves GET /audit.
func (s *Service) getAudit(r *http.Request) (any, error) {
	limit, err := checkList(r, "merchant", "buyer", "routine", "from", "to")
	if err := cmp.Or(err, checkOneOf(r, "routine", []string{"true", "false"})); err != nil {
		return nil, err
	}
	classes := map[string][]listing.Class{"": {listing.Audited, listing.Routine}, "true": {listing.Routine}, "false": {listing.Audited}}
	q := listing.Query{Classes: classes[r.URL.Query().Get("routine")], Merchant: s.merchantID(r.URL.Query().Get("merchant")), Buyer: r.URL.Query().Get("buyer")}
	if q.Buyer != "" && slices.Contains(q.Classes, listing.Routine) {
		q.Classes = append(q.Classes, listing.Received)
	}
	items, next, err := s.page(r, q, q, limit)
	if err != nil {
		return nil, err
	}
	actions, err := s.actionsOf(r.Context(), items)
	return actionPage{actions, next}, err
}

// actionsBetween is daily.Reporter.Actions.
func (s *Service) actionsBetween(ctx context.Context, fromMS, beforeMS int64) (_ []*accounting.Action, more bool, _ error) {
	var all []listing.Item
	for _, class := range []listing.Class{listing.Audited, listing.Routine} {
		q := listing.Query{Index: s.store.Listing, Classes: []listing.Class{class}}
		queries, err := s.Balances.Queries(q)
		if err != nil {
			return nil, false, err
		}
		items, hasMore, err := listing.Page(ctx, append(queries, q), listing.Range{FromMS: fromMS, Below: listing.Position{AtMS: beforeMS}}, maxPage)
		if err != nil {
			return nil, false, err
		}
		all, more = append(all, items...), more || hasMore
	}
	slices.SortStableFunc(all, func(a, b listing.Item) int { return cmp.Compare(b.AtMS, a.AtMS) })
	actions, err := s.actionsOf(ctx, all)
	return actions, more, err
}
