package balance

import (
	"context"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// PreOrder implements payment.Backend.
func (s *Service) PreOrder(ctx context.Context, in payment.OrderRequest, idempotencyKey string) (*payment.Order, error) {
	if err := in.Check(idempotencyKey); err != nil {
		return nil, err
	}
	return serve[*payment.Order](ctx, s, "", core.Reserve{OrderRequest: in, Key: idempotencyKey})
}

// Order implements payment.Backend.
func (s *Service) Order(ctx context.Context, publicID string) (*payment.Order, error) {
	return handle(ctx, s, "", func(ctx context.Context, p *pass) (*payment.Order, error) {
		id, err := s.find(ctx, core.OrderPrefix, publicID)
		if err != nil {
			return nil, err
		}
		order, err := p.readOrder(ctx, id)
		if err == nil && order.Order() == nil {
			err = order.Missing(core.NotFoundProblem(publicID))
		}
		return order.Order(), err
	})
}

// readOrder reads an order to answer with it. Under --survive region, a replica will not do, because this region may be deposed.
func (p *pass) readOrder(ctx context.Context, id string) (core.Snapshot, error) {
	order, err := p.read(ctx, id)
	if err != nil || order.Stale == nil {
		return order, err
	}
	mayBeDeposed, err := p.service.survivesRegion(ctx)
	if mayBeDeposed {
		return order, order.Stale
	}
	return order, err
}

// CancelOrder implements payment.Backend.
func (s *Service) CancelOrder(ctx context.Context, publicID string) (*payment.Order, error) {
	return handle(ctx, s, "", func(ctx context.Context, p *pass) (*payment.Order, error) {
		id, err := s.find(ctx, core.OrderPrefix, publicID)
		if err != nil {
			return nil, err
		}
		return run[*payment.Order](ctx, p, core.Cancel{Account: id})
	})
}
