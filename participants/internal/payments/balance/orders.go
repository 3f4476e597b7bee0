package balance

import (
	"cmp"
	"context"
	"errors"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// PreOrder implements payment.Backend.
func (s *Service) PreOrder(ctx context.Context, in payment.OrderRequest, idempotencyKey string) (*payment.Order, error) {
	if err := cmp.Or(in.Check(idempotencyKey), s.checkName(ctx, in.Merchant)); err != nil {
		return nil, err
	}
	if s.options.CheckReserve != nil {
		if err := s.options.CheckReserve(context.WithoutCancel(ctx), in.Merchant, in.OrderNo); err != nil {
			return nil, err
		}
	}
	return serveOrder[*payment.Order](ctx, s, "", core.OrderID(in.Merchant, in.OrderNo), core.Reserve{OrderRequest: in, Key: idempotencyKey})
}

// serveOrder is serve for a request whose repeat returns the order's present state, such as its refunded amount.
func serveOrder[T any](ctx context.Context, s *Service, subject, orderID string, intent core.Intent) (T, error) {
	return handle(ctx, s, subject, func(ctx context.Context, p *pass) (none T, _ error) {
		pay, isPayment := intent.(core.Pay)
		p.mayBeProvisional = isPayment && pay.Prefetch == "" // The risk rules store what they derive from a prefetched history.
		result, err := run[T](ctx, p, intent)
		if err == nil && !isPayment {
			err = s.awaitConfirm(ctx, p.view[orderID])
		}
		if order := p.view[orderID]; err == nil && len(order.Pending)+len(order.Events) > 0 {
			if err := s.requireCurrent(ctx, order); err != nil {
				return none, err
			}
		}
		return result, err
	})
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

// readOrder reads an order to answer with it.
func (p *pass) readOrder(ctx context.Context, id string) (core.Snapshot, error) {
	order, err := p.read(ctx, id)
	if err != nil {
		return order, err
	}
	if err := p.service.requireCurrent(ctx, order); err != nil {
		return order, err
	}
	return order, p.service.awaitConfirm(ctx, order)
}

// requireCurrent refuses a replica's order under --survive region, because this region may be deposed. It also
// refuses if the mode cannot be read, as when the unavailable home has used up the request's time.
func (s *Service) requireCurrent(ctx context.Context, order core.Snapshot) error {
	if order.Stale == nil {
		return nil
	}
	if mayBeDeposed, err := s.survivesRegion(ctx); mayBeDeposed || err != nil {
		return errors.Join(order.Stale, err)
	}
	return nil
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
