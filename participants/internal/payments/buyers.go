package payments

import (
	"context"
	"errors"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

// This file stores the documents that requests on buyers' balances need.

// bindTransferKey commits before the transfer starts, so of two transfers with one key only one can.
func (s *Service) bindTransferKey(ctx context.Context, buyer, key, number string) error {
	if isAudited, err := s.isAudited(ctx); !isAudited { // The transfer is refused.
		return err
	}
	name := store.Hash("transfer", string(store.Encode([]string{buyer, key})))
	_, err := store.Update(ctx, s.store, store.ID(store.KindTransferKey, "", name), func(bound *string) error {
		if *bound != "" && *bound != number {
			return api.NewProblem("key_reused", "", "the key was used for transfer "+*bound)
		}
		*bound = number
		return nil
	})
	if errors.Is(err, store.ErrUnavailable) {
		return problem.Unavailable("the idempotency key could not be stored: %v", err)
	}
	return err
}

func (s *Service) recordStatus(ctx context.Context, record accounting.Action) error {
	if isAudited, err := s.isAudited(ctx); !isAudited {
		return err
	}
	record.At = s.store.Clock()
	_, err := store.Update(ctx, s.store, store.ID(store.KindAudit, "status", store.Hash("audit", record.ID)), func(stored *accounting.Action) error {
		if stored.ID == "" {
			*stored = record
		}
		return nil
	})
	return err
}
