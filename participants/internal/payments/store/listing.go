package store

import (
	"context"
	"database/sql"
	"encoding/json"
	"log/slog"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/listing"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

// OpenListing makes the store keep the items of payments and of the audit trail in Listing. Call it before serving.
func (s *Store) OpenListing(ctx context.Context, itemsOf func(account string, a Account) ([]listing.Item, error), log *slog.Logger) (err error) {
	s.itemsOf = itemsOf
	s.Listing, err = listing.Open(ctx, s.db, s.dialect, "gateway_listing", listing.Source{
		Table: s.rows, Listed: isListed, PostedTo: s.accounts.PostedTo,
		Derive: func(account string, state []byte) ([]listing.Item, error) {
			var a Account
			if err := json.Unmarshal(state, &a); err != nil {
				return nil, err
			}
			return itemsOf(account, a)
		},
	}, log)
	return err
}

func isListed(account string) bool {
	kind, _, _ := Split(account)
	return kind == KindPayment || kind == KindAudit || kind == KindAdjustment
}

// writeListing skips an account with an open try, whose end writes it again, and a damaged document, which drift reports.
func (s *Store) writeListing(ctx context.Context, tx *sql.Tx, accounts []replicated.Row[Account]) error {
	if s.Listing == nil {
		return nil
	}
	var items []listing.Item
	for _, a := range accounts {
		if !isListed(a.ID) || a.State.Pending > 0 {
			continue
		}
		if own, damage := s.itemsOf(a.ID, a.State); damage == nil {
			items = append(items, own...)
		}
	}
	return s.Listing.Write(ctx, tx, items)
}
