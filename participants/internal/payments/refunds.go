package payments

import (
	"context"
	"maps"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/refundlimit"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

// This file gives the refund limits the balances and refunds of every method.

// limitBalanceRefund is a method because the balances are opened before the limits exist.
func (s *Service) limitBalanceRefund(ctx context.Context, p *api.Payment, in api.RefundRequest) error {
	return s.refundLimits.Admit(ctx, settings.MerchantID(p.Merchant), refundlimit.Refund{Payment: p.ID, Number: in.RefundNo, Amount: in.Amount, Currency: p.Currency})
}

// owedTo counts an unbooked balance payment without its fee, which is known only when it is booked.
func (s *Service) owedTo(ctx context.Context, merchant string) (map[string]int64, error) {
	name, err := s.ownName(ctx, merchant)
	if err != nil {
		return nil, err
	}
	totals, err := s.books.Totals(ctx, merchant)
	if err != nil {
		return nil, err
	}
	if totals.IsChanging {
		return nil, store.ErrConflict
	}
	owed := map[string]int64{}
	maps.Copy(owed, totals.Balances[accounting.Merchant])
	currency, income, err := s.Balances.Income(ctx, name)
	owed[currency] += income - totals.Income
	return owed, err
}

func (s *Service) findRefund(ctx context.Context, r refundlimit.Refund) (exists, hasEnded bool, _ error) {
	if gateway.PaymentAccount(r.Payment) == "" {
		refunds, err := s.Balances.Refunds(ctx, r.Payment)
		for _, made := range refunds {
			if made.RefundNo == r.Number {
				return true, made.State != api.Processing, err
			}
		}
		if problem.IsNotFound(err) { // A failover has lost the payment.
			return false, false, nil
		}
		return false, false, err
	}
	p, err := s.gateway.OwnPayment(ctx, "", r.Payment)
	if err != nil {
		return false, false, err
	}
	for _, made := range p.View().Refunds {
		if made.RefundNo == r.Number {
			return true, made.State != gateway.Processing, nil
		}
	}
	return false, false, nil
}
