package shop

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/payment"
)

// Pay implements payment.Backend.
func (s *Service) Pay(ctx context.Context, in payment.Request, idempotencyKey string) (*payment.Payment, error) {
	if err := in.Check(idempotencyKey); err != nil {
		return nil, err
	}
	id := orderID(in.Merchant, in.OrderNo)
	key, first := keyID(id, idempotencyKey), operation{Account: id, Pay: &in}
	return handle(ctx, s, id, func(ctx context.Context, r *request) (*payment.Payment, error) {
		order, err := r.read(ctx, id, append(first.accounts()[1:], key, s.usesToRead(in))...)
		if err != nil {
			return nil, err
		}
		if in.Risk != nil && order.format < joinedFormat {
			return nil, cmp.Or(order.stale, invalid("risk", "it requires lockstep-participants payments with data format %d", joinedFormat))
		}
		if release := order.expiry(); in.Order != "" && release.due(time.Now()) {
			if order, err = r.apply(ctx, release.operation); err != nil {
				return nil, err
			}
		}
		op := order.paymentFor(first, key)
		if err := order.hasRoom(op); err != nil {
			return nil, err
		}
		o, err := r.submit(ctx, op, key)
		if err != nil {
			return nil, err
		}
		return order.asPayment(o), nil
	})
}

// paymentFor returns the operation that a request stands for. The same body is a repeat, unless it was refused and has a new key.
func (a account) paymentFor(op operation, key string) operation {
	var latest *outcome
	for _, o := range a.outcomes() {
		switch {
		case o.requestDigest() != op.requestDigest():
		case o.hasKey(key):
			return o.operation
		case latest == nil || o.Sequence > latest.Sequence:
			latest = o
		}
	}
	if latest != nil {
		if latest.state != payment.Refused || key == "" {
			return latest.operation
		}
		op.Sequence = latest.Sequence + 1
	}
	if reservation := a.reservation().Reserve; reservation != nil && op.Pay.Order != "" {
		op.Reserved = reservation.Items
	}
	return op
}

// hasRoom refuses a new operation if the order's log is full. Repeats and reversals remain possible.
func (a account) hasRoom(op operation) error {
	if len(a.Events) >= maxEvents && a.outcome(op).state == "" {
		return payment.NewProblem("refused", "", "the order has too many payment attempts and refunds; it can still be reversed")
	}
	return nil
}

// withPayment runs f on the order of an existing payment.
func withPayment[T any](ctx context.Context, s *Service, paymentID string, f func(context.Context, *request, snapshot) (T, error)) (T, error) {
	subject := accountID(kindOrder, strings.TrimPrefix(paymentID, paymentPrefix), "")
	return handle(ctx, s, subject, func(ctx context.Context, r *request) (none T, err error) {
		id, err := r.find(ctx, paymentPrefix, paymentID)
		if err != nil {
			return none, err
		}
		order, err := r.read(ctx, id)
		switch {
		case err != nil:
			return none, err
		case order.payment() == nil:
			return none, s.unpaid(ctx, id, order, notFound(paymentID))
		}
		return f(ctx, r, order)
	})
}

// Get implements payment.Backend. If the home is unavailable, the replica answers only for a paid payment, which is final.
func (s *Service) Get(ctx context.Context, id string) (*payment.Payment, error) {
	return withPayment(ctx, s, id, func(ctx context.Context, _ *request, order snapshot) (*payment.Payment, error) {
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

// isLost reports whether the order's payment was acknowledged, is not logged, and is not being repeated.
func (a account) isLost() bool {
	if a.paymentState() != payment.Paid || a.charge().Pay != nil || a.Pending.any(isPay) {
		return false
	}
	return a.current().lostGid != "" && a.payment().State == payment.Processing
}

// Ask implements payment.Backend.
func (s *Service) Ask(ctx context.Context, id string) (*payment.Payment, error) {
	return withPayment(ctx, s, id, func(ctx context.Context, r *request, order snapshot) (*payment.Payment, error) {
		o := order.current()
		if o == nil || o.lostGid != "" || !o.acknowledged && !o.complete { // A query must not restart a payment that is lost or was never promised.
			return s.present(ctx, order)
		}
		o, err := r.submit(ctx, o.operation, "")
		if err != nil {
			return nil, err
		}
		return order.asPayment(o), nil
	})
}

// Refusals implements payment.Backend.
func (s *Service) Refusals(ctx context.Context, id string) ([]payment.Refusal, error) {
	return withPayment(ctx, s, id, func(_ context.Context, _ *request, order snapshot) (all []payment.Refusal, _ error) {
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
