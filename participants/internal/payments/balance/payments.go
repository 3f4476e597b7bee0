package balance

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// Pay implements payment.Backend.
func (s *Service) Pay(ctx context.Context, in payment.Request, idempotencyKey string) (*payment.Payment, error) {
	if err := in.CheckWithOptionalItems(idempotencyKey); err != nil {
		return nil, err
	}
	if err := s.checkName(ctx, in.Merchant); err != nil {
		return nil, err
	}
	if s.options.Limit != nil {
		limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second) // The caller may wait for 0 seconds.
		defer cancel()
		if err := s.options.Limit(limited, in.Merchant); err != nil {
			return nil, err
		}
	}
	id := core.OrderID(in.Merchant, in.OrderNo)
	p, err := serveOrder[*payment.Payment](ctx, s, id, id, core.Pay{Request: in, Key: idempotencyKey, Prefetch: s.usesToRead(in)})
	if err == nil && p.State == payment.Paid && p.Reason == payment.ReversalDone {
		return nil, core.Refusal(p.Reason).Problem(id)
	}
	if err == nil && p.Reason == "wrong_currency" {
		p.Detail = s.describeCurrencies(ctx, in)
	}
	return p, err
}

// describeCurrencies leaves out an account that it cannot read. The refusal is final, so that must not fail the request.
func (s *Service) describeCurrencies(ctx context.Context, in payment.Request) string {
	text := "the payment is in " + in.Currency
	ids := []string{core.AccountID(core.KindBuyer, "", in.Buyer), core.AccountID(core.KindMerchant, "", in.Merchant)}
	accounts, err := s.load(ctx, ids...)
	if err != nil {
		s.log.Debug("could not read the currencies of a refused payment's accounts", "err", err)
	}
	for i, role := range []string{"buyer", "merchant"} {
		if opened := accounts[ids[i]].Opening(); opened != nil {
			text += "; the " + role + "'s account is in " + opened.Currency
		}
	}
	return text
}

// withPayment runs f on the order of an existing payment. id is the order's account.
func withPayment[T any](ctx context.Context, s *Service, paymentID string, f func(ctx context.Context, p *pass, id string, order core.Snapshot) (T, error)) (T, error) {
	subject := core.AccountID(core.KindOrder, strings.TrimPrefix(paymentID, core.PaymentPrefix), "")
	return handle(ctx, s, subject, func(ctx context.Context, p *pass) (none T, err error) {
		id, err := s.find(ctx, core.PaymentPrefix, paymentID)
		if err != nil {
			return none, err
		}
		order, err := p.readOrder(ctx, id)
		switch {
		case err != nil:
			return none, err
		case order.Payment() == nil:
			return none, s.unpaid(ctx, id, order, core.NotFoundProblem(paymentID))
		}
		return f(ctx, p, id, order)
	})
}

// Get implements payment.Backend. If the home is unavailable, the replica answers only for a paid payment, which is final.
func (s *Service) Get(ctx context.Context, id string) (*payment.Payment, error) {
	return withPayment(ctx, s, id, func(ctx context.Context, _ *pass, _ string, order core.Snapshot) (*payment.Payment, error) {
		if order.Payment().State != payment.Paid && order.Stale != nil {
			return nil, order.Stale
		}
		return s.present(ctx, order)
	})
}

// present returns an order's payment. A lost one is refused, once no failed region can return its commit.
func (s *Service) present(ctx context.Context, order core.Snapshot) (*payment.Payment, error) {
	p := order.Payment()
	if p == nil || !order.IsLost() {
		return p, nil
	}
	if err := s.unpaid(ctx, core.OrderID(p.Merchant, p.OrderNo), order, nil); err != nil {
		return nil, err
	}
	p.State, p.Reason = payment.Refused, "aborted"
	return p, nil
}

// Ask implements payment.Backend.
func (s *Service) Ask(ctx context.Context, paymentID string) (*payment.Payment, error) {
	return withPayment(ctx, s, paymentID, func(ctx context.Context, p *pass, id string, order core.Snapshot) (*payment.Payment, error) {
		if resumed, err := run[*payment.Payment](ctx, p, core.Resume{Account: id}); resumed != nil || err != nil {
			return resumed, err
		}
		return s.present(ctx, order)
	})
}

// Refusals implements payment.Backend.
func (s *Service) Refusals(ctx context.Context, id string) ([]payment.Refusal, error) {
	return withPayment(ctx, s, id, func(_ context.Context, _ *pass, _ string, order core.Snapshot) (all []payment.Refusal, _ error) {
		current := order.Payment().Gid
		for _, o := range order.Outcomes() {
			if o.Pay != nil && o.State == payment.Refused && o.Gid != current {
				all = append(all, payment.Refusal{Request: *o.Pay, Reason: o.Reason, Field: o.Field(), Gid: o.Gid, CreatedMS: o.CreatedMS, DecidedMS: o.DecidedMS})
			}
		}
		return all, nil
	})
}

// List implements payment.Backend. It reads this region's replicas.
func (s *Service) List(ctx context.Context, f payment.Filter) (all []*payment.Payment, err error) {
	if err := s.checkName(ctx, f.Merchant); err != nil {
		return nil, err
	}
	if f.OrderNo != "" {
		return s.listByOrderNo(ctx, f)
	}
	clause, args := "kind = ? AND ref > ? AND payment_state <> ''", []any{core.KindOrder, strings.TrimPrefix(f.After, core.PaymentPrefix)}
	source := s
	if f.Merchant != "" {
		if source, err = s.databaseOf(core.AccountID(core.KindMerchant, "", f.Merchant)); err != nil {
			return nil, err
		}
		clause, args = clause+" AND owner = ?", append(args, f.Merchant)
	}
	if f.State != "" {
		clause, args = clause+" AND payment_state = ?", append(args, string(f.State))
	}
	err = source.scan(ctx, clause+" ORDER BY ref LIMIT ?", append(args, f.Limit), func(_ string, order core.Account) {
		if p := order.Payment(); p != nil && (f.State == "" || p.State == f.State) { // The index has a lost payment as paid.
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
		orders = []string{core.OrderID(f.Merchant, f.OrderNo)}
	} else {
		err = s.scan(ctx, "kind = ?", []any{core.KindMerchant}, func(id string, _ core.Account) {
			_, _, merchant := core.SplitID(id)
			orders = append(orders, core.OrderID(merchant, f.OrderNo))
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
			if p := order.State.Payment(); p != nil && p.ID > f.After && (f.State == "" || p.State == f.State) {
				all = append(all, p)
			}
		}
	}
	slices.SortFunc(all, func(a, b *payment.Payment) int { return strings.Compare(a.ID, b.ID) })
	return all[:min(len(all), f.Limit)], nil
}
