package balance

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
)

// This file answers a payment at its commit, under --survive region or with Service.AnswerAtCommit. That saves a round trip if the
// accounts have different homes, and lets the confirms share the next payment's batch.
//
// A client that was told "paid" is never told anything else, because:
//  1. The commit is durable, and the order's try has stored the payment with its key as pending.
//  2. A repeat finds that, and waits for the same transaction.
//  3. A query, refund or reversal waits while a pending payment has committed. Asking the coordinator sends its confirms.

// executeUntil waits until a transaction has ended, or until it has committed if that is enough.
func (s *Service) executeUntil(ctx context.Context, action core.Execute) (tx client.State, atCommit bool, err error) {
	if (s.AnswerAtCommit || action.Survives) && action.MayAnswerAtCommit {
		if tx, err = s.coordinator.Execute(ctx, action.Tx, client.Decided); err != nil || tx.Committed() {
			return tx, err == nil, err
		}
	}
	tx, err = s.coordinator.Execute(ctx, action.Tx, client.Settled) // A refusal must wait until the holds are released.
	return tx, false, err
}

// mayHaveAnsweredEarly must follow a read. It covers the answers of other processes too.
func (s *Service) mayHaveAnsweredEarly() bool { return s.AnswerAtCommit || s.hasSeenSurvival.Load() }

// awaitConfirm returns core.ErrBusy while an order has yet to log a payment that may have been answered.
func (s *Service) awaitConfirm(ctx context.Context, order core.Snapshot) error {
	if !s.mayHaveAnsweredEarly() {
		return nil
	}
	for _, e := range order.Pending.Where(core.IsPay) {
		switch tx, err := s.coordinator.Get(ctx, e.Gid); {
		case status.Code(err) == codes.NotFound: // A failover has lost it, so no confirm is on its way.
		case err != nil:
			return coordinatorProblem(order.Region, err)
		case tx.Committed():
			return core.ErrBusy
		}
	}
	return nil
}

// readConfirmed is readAtItsHome for an order, followed by awaitConfirm.
func (s *Service) readConfirmed(ctx context.Context, id string) (core.Snapshot, error) {
	if order, err := s.readAtItsHome(ctx, id); err != nil || !s.mayHaveAnsweredEarly() || len(order.Pending) == 0 {
		return order, err
	}
	return handle(ctx, s, id, func(ctx context.Context, _ *pass) (core.Snapshot, error) {
		order, err := s.readAtItsHome(ctx, id)
		if err == nil {
			err = s.awaitConfirm(ctx, order)
		}
		return order, err
	})
}
