package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
)

// This file keeps bookings and payouts away from data that may be wrong.

// checkStores fails unless both of this region's participants may use their databases. Work that lists local rows needs it:
// an outdated list would book an entry again, or take a payment for missing.
func (s *Service) checkStores(ctx context.Context) error {
	if err := s.Participant.Barrier().CheckStore(ctx); err != nil {
		return fmt.Errorf("%w: %s: %w", store.ErrUnavailable, s.Name, err)
	}
	if s.Balances == nil {
		return nil
	}
	if err := s.Balances.CheckStores(ctx); err != nil {
		return fmt.Errorf("%w: balances: %w", store.ErrUnavailable, err)
	}
	return nil
}

var errBookInDoubt = errors.New("book_in_doubt")

// checkBook fails unless each version of a book was written exactly once. Two writes of one version may have booked the same payments.
func checkBook(book store.Account, acceptDoubt bool) error {
	switch {
	case book.Writes < book.Version:
		return fmt.Errorf("%w: the book's home has only %d of its %d versions", store.ErrUnavailable, book.Writes, book.Version)
	case book.Writes > book.Version && !acceptDoubt:
		return fmt.Errorf("%w: the book has %d writes but version %d, so it may count payments twice; nothing was settled; see docs/runbooks/participant-database.md",
			errBookInDoubt, book.Writes, book.Version)
	}
	return nil
}

// checkWritable is for the readiness of the joined service.
func (s *Service) checkWritable(ctx context.Context) error {
	if err := cmp.Or(s.Participant.Barrier().CheckWritable(ctx), s.Balances.CheckWritable(ctx)); err != nil {
		return fmt.Errorf("%w: %w", store.ErrUnavailable, err)
	}
	return nil
}
