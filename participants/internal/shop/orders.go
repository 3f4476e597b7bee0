package shop

import (
	"context"

	"github.com/lockstep-tx/lockstep/participants/payment"
)

// PreOrder implements payment.Backend.
func (s *Service) PreOrder(ctx context.Context, in payment.OrderRequest, idempotencyKey string) (*payment.Order, error) {
	if err := in.Check(idempotencyKey); err != nil {
		return nil, err
	}
	op := operation{Account: orderID(in.Merchant, in.OrderNo), Reserve: &in}
	key := keyID(op.Account, idempotencyKey)
	return handle(ctx, s, "", func(ctx context.Context, r *request) (*payment.Order, error) {
		merchant, err := r.read(ctx, accountID(kindMerchant, "", in.Merchant), append(op.accounts(), key)...)
		switch {
		case err != nil:
			return nil, err
		case merchant.opening() == nil:
			return nil, merchant.missing(refusal("no_merchant"))
		}
		o, err := r.submit(ctx, op, key)
		if err != nil {
			return nil, err
		}
		order := r.view[op.Account].order()
		if order == nil {
			order = &payment.Order{ID: payment.OrderID(in.Merchant, in.OrderNo), OrderRequest: in, State: reserved}
		}
		order.ExpiresMS = o.expiresMS()
		return order, nil
	})
}

// Order implements payment.Backend.
func (s *Service) Order(ctx context.Context, id string) (*payment.Order, error) {
	return handle(ctx, s, "", func(ctx context.Context, r *request) (*payment.Order, error) {
		order, err := r.readReservation(ctx, id)
		return order.order(), err
	})
}

// CancelOrder implements payment.Backend.
func (s *Service) CancelOrder(ctx context.Context, id string) (*payment.Order, error) {
	return handle(ctx, s, "", func(ctx context.Context, r *request) (*payment.Order, error) {
		order, err := r.readReservation(ctx, id)
		if err != nil {
			return nil, err
		}
		if _, err := r.submit(ctx, order.release(), ""); err != nil {
			return nil, err
		}
		out := order.order()
		out.State = released
		return out, nil
	})
}

// release returns the operation that ends the order's reservation, which must exist.
func (a account) release() operation {
	e := a.reservation()
	return operation{Account: e.Account, Release: true, Reserved: e.Reserve.Items}
}

func (r *request) readReservation(ctx context.Context, publicID string) (snapshot, error) {
	order, err := r.readOrder(ctx, orderPrefix, publicID)
	if err == nil && order.order() == nil {
		err = order.missing(notFound(publicID))
	}
	return order, err
}

func (r *request) readOrder(ctx context.Context, prefix, publicID string) (snapshot, error) {
	id, err := r.find(ctx, prefix, publicID)
	if err != nil {
		return snapshot{}, err
	}
	return r.read(ctx, id)
}

// apply submits an operation and returns its account afterwards.
func (r *request) apply(ctx context.Context, op operation) (snapshot, error) {
	if _, err := r.submit(ctx, op, ""); err != nil {
		return snapshot{}, err
	}
	return r.reread(ctx, op.Account)
}
