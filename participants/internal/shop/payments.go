package shop

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/payment"
)

// Pay implements payment.Backend.
func (s *Service) Pay(ctx context.Context, in payment.Request, idempotencyKey string) (*payment.Payment, error) {
	if err := in.Check(idempotencyKey); err != nil {
		return nil, err
	}
	return serve[*payment.Payment](ctx, s, orderID(in.Merchant, in.OrderNo), Pay{Request: in, Key: idempotencyKey, Prefetch: s.usesToRead(in)})
}

// withPayment runs f on the order of an existing payment. id is the order's account.
func withPayment[T any](ctx context.Context, s *Service, paymentID string, f func(ctx context.Context, p *pass, id string, order snapshot) (T, error)) (T, error) {
	subject := accountID(kindOrder, strings.TrimPrefix(paymentID, paymentPrefix), "")
	return handle(ctx, s, subject, func(ctx context.Context, p *pass) (none T, err error) {
		id, err := s.find(ctx, paymentPrefix, paymentID)
		if err != nil {
			return none, err
		}
		order, err := p.read(ctx, id)
		switch {
		case err != nil:
			return none, err
		case order.payment() == nil:
			return none, s.unpaid(ctx, id, order, notFound(paymentID))
		}
		return f(ctx, p, id, order)
	})
}

// Get implements payment.Backend. If the home is unavailable, the replica answers only for a paid payment, which is final.
func (s *Service) Get(ctx context.Context, id string) (*payment.Payment, error) {
	return withPayment(ctx, s, id, func(ctx context.Context, _ *pass, _ string, order snapshot) (*payment.Payment, error) {
		if order.payment().State != payment.Paid && order.stale != nil {
			return nil, order.stale
		}
		return s.present(ctx, order)
	})
}

// present returns an order's payment. A lost one is refused, once no failed region can return its commit.
func (s *Service) present(ctx context.Context, order snapshot) (*payment.Payment, error) {
	p := order.payment()
	if p == nil || !order.isLost() {
		return p, nil
	}
	if err := s.unpaid(ctx, orderID(p.Merchant, p.OrderNo), order, nil); err != nil {
		return nil, err
	}
	p.State, p.Reason = payment.Refused, "aborted"
	return p, nil
}

// Ask implements payment.Backend.
func (s *Service) Ask(ctx context.Context, paymentID string) (*payment.Payment, error) {
	return withPayment(ctx, s, paymentID, func(ctx context.Context, p *pass, id string, order snapshot) (*payment.Payment, error) {
		if resumed, err := run[*payment.Payment](ctx, p, Resume{Account: id}); resumed != nil || err != nil {
			return resumed, err
		}
		return s.present(ctx, order)
	})
}

// Refusals implements payment.Backend.
func (s *Service) Refusals(ctx context.Context, id string) ([]payment.Refusal, error) {
	return withPayment(ctx, s, id, func(_ context.Context, _ *pass, _ string, order snapshot) (all []payment.Refusal, _ error) {
		current := order.payment().Gid
		for _, o := range order.outcomes() {
			if o.Pay != nil && o.state == payment.Refused && o.Gid != current {
				all = append(all, payment.Refusal{Request: *o.Pay, Reason: o.reason, Field: o.field(), Gid: o.Gid, CreatedMS: o.createdMS, DecidedMS: o.decidedMS})
			}
		}
		return all, nil
	})
}

// List implements payment.Backend. It reads this region's replicas.
func (s *Service) List(ctx context.Context, f payment.Filter) (all []*payment.Payment, err error) {
	if f.OrderNo != "" {
		return s.listByOrderNo(ctx, f)
	}
	clause, args := "kind = ? AND ref > ? AND payment_state <> ''", []any{kindOrder, strings.TrimPrefix(f.After, paymentPrefix)}
	source := s
	if f.Merchant != "" {
		if source, err = s.databaseOf(accountID(kindMerchant, "", f.Merchant)); err != nil {
			return nil, err
		}
		clause, args = clause+" AND owner = ?", append(args, f.Merchant)
	}
	if f.State != "" {
		clause, args = clause+" AND payment_state = ?", append(args, string(f.State))
	}
	err = source.scan(ctx, clause+" ORDER BY ref LIMIT ?", append(args, f.Limit), func(_ string, order account) {
		if p := order.payment(); p != nil && (f.State == "" || p.State == f.State) { // The index has a lost payment as paid.
			all = append(all, p)
		}
	})
	slices.SortFunc(all, func(a, b *payment.Payment) int { return strings.Compare(a.ID, b.ID) })
	return all[:min(len(all), f.Limit)], err
}

// listByOrderNo looks an order number up at one merchant, or at each.
func (s *Service) listByOrderNo(ctx context.Context, f payment.Filter) (all []*payment.Payment, err error) {
	var orders []string
	if f.Merchant != "" {
		orders = []string{orderID(f.Merchant, f.OrderNo)}
	} else {
		err = s.scan(ctx, "kind = ?", []any{kindMerchant}, func(id string, _ account) {
			_, _, merchant := splitID(id)
			orders = append(orders, orderID(merchant, f.OrderNo))
		})
	}
	if err != nil {
		return nil, fmt.Errorf("list the merchants: %w", err)
	}
	for page := range slices.Chunk(orders, 1000) {
		found, err := s.readLocally(ctx, page)
		if err != nil {
			return nil, fmt.Errorf("look up the order number: %w", err)
		}
		for _, order := range found {
			if p := order.State.payment(); p != nil && p.ID > f.After && (f.State == "" || p.State == f.State) {
				all = append(all, p)
			}
		}
	}
	slices.SortFunc(all, func(a, b *payment.Payment) int { return strings.Compare(a.ID, b.ID) })
	return all[:min(len(all), f.Limit)], nil
}
