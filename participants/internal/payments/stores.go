package payments

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/outbox"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// checkStores fails unless both of this region's participants may use their databases. Work that lists local rows needs it:
// an outdated list would book an entry again, or take a payment for missing.
func (s *Service) checkStores(ctx context.Context) error {
	if err := s.participant.Barrier().CheckStore(ctx); err != nil {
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

// checkWritable is for the readiness of the joined service.
func (s *Service) checkWritable(ctx context.Context) error {
	if err := cmp.Or(s.participant.Barrier().CheckWritable(ctx), s.Balances.CheckWritable(ctx)); err != nil {
		return fmt.Errorf("%w: %w", store.ErrUnavailable, err)
	}
	return nil
}

func (s *Service) eachOutbox(visit func(*outbox.Outbox) error) error {
	if s.Balances == nil {
		return nil
	}
	return errors.Join(s.Balances.EachOutbox(visit), visit(s.store.Outbox))
}

func (s *Service) outboxesToBook(visit func(books.Outbox) error) error {
	return s.eachOutbox(func(list *outbox.Outbox) error { return visit(list) })
}
