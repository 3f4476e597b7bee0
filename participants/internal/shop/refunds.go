package shop

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/payment"
)

func refundOf(charge event, in payment.RefundRequest) operation {
	return operation{Account: charge.Account, Refund: &refund{RefundRequest: in, Charge: charge.Gid, Buyer: charge.Pay.Buyer, Currency: charge.Pay.Currency}}
}

// Refund implements payment.Backend.
func (s *Service) Refund(ctx context.Context, id string, in payment.RefundRequest, idempotencyKey string) (*payment.Refund, error) {
	if err := in.Check(idempotencyKey); err != nil {
		return nil, err
	}
	return withPayment(ctx, s, id, func(ctx context.Context, r *request, order snapshot) (*payment.Refund, error) {
		charge := order.charge()
		switch {
		case charge.Pay != nil:
		case order.Collected > 0:
			return nil, errDuplicateOrder
		case order.payment().State != payment.Refused && !order.isLost(): // Its confirm may be in flight.
			return nil, errBusy
		default:
			refused := order.payment()
			return nil, s.unpaid(ctx, orderID(refused.Merchant, refused.OrderNo), order, refusal("not_paid"))
		}
		op := refundOf(charge, in)
		if earlier := order.refundNumbered(in.RefundNo); earlier != nil && earlier.Refund.Amount == in.Amount {
			op = earlier.operation
		}
		if err := order.hasRoom(op); err != nil {
			return nil, err
		}
		o, err := r.refund(ctx, op, keyID(op.Account, idempotencyKey))
		if err != nil {
			return nil, err
		}
		return o.asRefund(), nil
	})
}

// refund submits a refund. A new one first makes sure that the buyer's current region has committed and posted the payment.
func (r *request) refund(ctx context.Context, op operation, key string) (*outcome, error) {
	order, err := r.read(ctx, op.Account, append(op.accounts(), key)...)
	if err != nil {
		return nil, err
	}
	charge := order.Events.first(func(e event) bool { return e.Gid == op.Refund.Charge })
	if order.outcome(op).state != "" || charge.Pay == nil {
		return r.submit(ctx, op, key)
	}
	if paid := order.outcome(charge.operation); r.unconfirmed(paid) {
		if err := r.completeCommit(ctx, paid, ""); err != nil {
			return nil, err
		}
		clear(r.view)
	}
	if _, err := r.read(ctx, op.Account, append(op.accounts(), key)...); err != nil {
		return nil, err
	}
	if err := r.requireDebit(ctx, charge); err != nil {
		return nil, err
	}
	if err := r.requireRefundsLogged(ctx, op); err != nil {
		return nil, err
	}
	if err := r.requireCurrentAmount(ctx, op); err != nil {
		return nil, err
	}
	return r.submit(ctx, op, key)
}

// Refunds implements payment.Backend.
func (s *Service) Refunds(ctx context.Context, id string) ([]*payment.Refund, error) {
	return withPayment(ctx, s, id, func(_ context.Context, _ *request, order snapshot) (all []*payment.Refund, _ error) {
		for _, o := range order.outcomes() {
			if o.Refund != nil {
				all = append(all, o.asRefund())
			}
		}
		return all, nil
	})
}

// Reverse implements payment.Backend. Logging the reversal stops new payments and refunds; one refund then returns the rest.
func (s *Service) Reverse(ctx context.Context, in payment.ReversalRequest) (*payment.Reversal, error) {
	if err := in.Check(); err != nil {
		return nil, err
	}
	id := orderID(in.Merchant, in.OrderNo)
	return handle(ctx, s, id, func(ctx context.Context, r *request) (*payment.Reversal, error) {
		if err := r.requireReversible(ctx, id, in); err != nil {
			return nil, err
		}
		order, err := r.apply(ctx, operation{Account: id, Reverse: &in})
		if err != nil {
			return nil, err
		}
		if op := order.reversalRefund(); op.Refund != nil && order.failedRegion == "" { // see reversalRefund
			if _, err := r.refund(ctx, op, ""); err != nil {
				return nil, err
			}
			if order, err = r.reread(ctx, id); err != nil {
				return nil, err
			}
		}
		return order.asReversal(in), nil
	})
}

// reversalRefund returns the refund that a reversal still needs, or the zero operation.
// Its amount is part of its gid and depends on all earlier refunds, so it must wait while a failed region may have more of them.
func (a account) reversalRefund() operation {
	reversal, charge := a.reversal(), a.charge()
	if reversal == nil || charge.Pay == nil || a.refundable(charge) <= 0 || a.Pending.any(isRequest) || a.refundNumbered(reversal.ReversalNo) != nil {
		return operation{}
	}
	return refundOf(charge, payment.RefundRequest{RefundNo: reversal.ReversalNo, Amount: a.refundable(charge)})
}

func (snap snapshot) asReversal(in payment.ReversalRequest) *payment.Reversal {
	out := &payment.Reversal{ReversalRequest: in, Payment: payment.PaymentID(in.Merchant, in.OrderNo), State: string(payment.Processing)}
	charge, made := snap.charge(), snap.refundNumbered(in.ReversalNo)
	if made != nil && made.state == payment.Paid {
		out.Amount = made.Refund.Amount
	}
	switch {
	case snap.Pending.any(isRequest), charge.Pay == nil && snap.missing(nil) != nil:
	case charge.Pay == nil, snap.refundable(charge) <= 0:
		out.State = payment.ReversalDone
	case made == nil, !made.decided(), snap.stale != nil:
	case made.state == payment.Refused:
		out.State, out.Reason = string(payment.Refused), made.reason
	default:
		out.State, out.Reason = string(payment.Refused), fmt.Sprintf("%d is not returned: an earlier refund has the number %s", snap.refundable(charge), in.ReversalNo)
	}
	return out
}
