package books

import (
	"context"
	"fmt"
	"maps"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// This file finds what a settlement carries because of open cases.

// withheld returns it by currency. It is not nil.
func (s *Keeper) withheld(ctx context.Context, c *settings.Settings, st *Settlement, book accounting.Counters) (accounting.Counters, error) {
	withheld := accounting.Counters(book.WithheldUntil(st.Cycle))
	if s.Withholding == nil {
		return withheld, nil
	}
	forUnknownOrders, err := s.Withholding(ctx, c, st.Merchant)
	if err != nil {
		return nil, fmt.Errorf("read the open cases: %w", err)
	}
	withheld.Add(forUnknownOrders, 1)
	return withheld, nil
}

// requireSameWithheld follows the check of the comparisons, unless before is nil. A comparison that has ended since the book was read
// may have withheld more, and that does not change the book's version.
func (s *Keeper) requireSameWithheld(ctx context.Context, c *settings.Settings, st *Settlement, before accounting.Counters) error {
	if before == nil {
		return nil
	}
	book, err := s.Store.Read(ctx, store.BookAccount(st.Merchant))
	if err != nil {
		return err
	}
	now, err := s.withheld(ctx, c, st, book[0].Counters)
	if err == nil && !maps.Equal(now, before) {
		return store.ErrConflict
	}
	return err
}
