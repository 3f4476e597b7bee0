package balance

import (
	"cmp"
	"context"
	"errors"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// Refund implements payment.Backend.
func (s *Service) Refund(ctx context.Context, paymentID string, in payment.RefundRequest, idempotencyKey string) (*payment.Refund, error) {
	if err := in.Check(idempotencyKey); err != nil {
		return nil, err
	}
	return withPayment(ctx, s, paymentID, func(ctx context.Context, p *pass, id string, order core.Snapshot) (*payment.Refund, error) {
		if err := s.limitRefund(ctx, order, in); err != nil {
			return nil, err
		}
		made, err := run[*payment.Refund](ctx, p, core.Refund{Account: id, RefundRequest: in, Key: idempotencyKey})
		if errors.Is(err, core.ErrNotPaid) {
			return nil, s.unpaid(ctx, id, order, err)
		}
		return made, err
	})
}

// limitRefund passes a repeat, and a request that the order refuses anyway.
func (s *Service) limitRefund(ctx context.Context, order core.Snapshot, in payment.RefundRequest) error {
	p := order.Payment()
	if s.options.LimitRefund == nil || p.State == payment.Refused || in.Amount > p.Amount {
		return nil
	}
	for _, o := range order.Outcomes() {
		if o.Refund != nil && o.AsRefund().RefundNo == in.RefundNo {
			return nil
		}
	}
	return s.options.LimitRefund(ctx, p, in)
}

// Refunds implements payment.Backend.
func (s *Service) Refunds(ctx context.Context, id string) ([]*payment.Refund, error) {
	return withPayment(ctx, s, id, func(_ context.Context, _ *pass, _ string, order core.Snapshot) (all []*payment.Refund, _ error) {
		for _, o := range order.Outcomes() {
			if o.Refund != nil {
				all = append(all, o.AsRefund())
			}
		}
		return all, nil
	})
}

// Reverse implements payment.Backend.
func (s *Service) Reverse(ctx context.Context, in payment.ReversalRequest) (*payment.Reversal, error) {
	if err := cmp.Or(in.Check(), s.checkName(ctx, in.Merchant)); err != nil {
		return nil, err
	}
	id := core.OrderID(in.Merchant, in.OrderNo)
	return handle(ctx, s, id, func(ctx context.Context, p *pass) (*payment.Reversal, error) {
		order, err := p.read(ctx, id)
		if err == nil {
			err = s.awaitConfirm(ctx, order)
		}
		if err != nil {
			return nil, err
		}
		made, err := run[*payment.Reversal](ctx, p, core.Reverse{ReversalRequest: in})
		if errors.Is(err, core.Refusal("duplicate_refund")) {
			return nil, payment.NewProblem("duplicate_refund", "reversal_no", "a refund of the order has this number; use another")
		}
		return made, err
	})
}
