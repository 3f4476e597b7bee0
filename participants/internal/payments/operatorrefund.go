package payments

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/trail"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

// refundAny serves an operator's refund of any method.
func (s *Service) refundAny(r *http.Request) (answer any, _ error) {
	in, decodeErr := jsonapi.Decode[struct {
		RefundNo string `json:"refund_no"`
		Amount   int64  `json:"amount"`
		Reason   string `json:"reason"`
	}](r.Body)
	author, err := trail.AuthorOf(r, in.Reason, s.store.Clock())
	if err := cmp.Or(decodeErr, err, problem.CheckText("refund_no", in.RefundNo, 1, 64)); err != nil {
		return nil, err
	}
	ctx, request := r.Context(), gateway.RefundRequest{RefundNo: in.RefundNo, Amount: in.Amount}
	record := accounting.Action{Type: trail.TypeRefund, Author: author, Payment: r.PathValue("id"), Number: in.RefundNo, Amount: in.Amount}
	isRepeat, err := s.describeRefund(ctx, &record)
	if err != nil {
		return nil, err
	}
	failed := problem.Refused("failed", "", "the refund has failed")
	refund := func() (err error) {
		if gateway.PaymentAccount(record.Payment) != "" {
			answer, err = s.gateway.PostOperatorRefund(r, request)
		} else {
			answer, err = s.refundToBalance(ctx, record.Payment, record.Currency, request)
		}
		if result, _ := answer.(jsonapi.WithStatus); result.Status == gateway.RefundStatus[gateway.Failed] {
			return failed
		}
		return err
	}
	isAudited, err := s.isAudited(ctx)
	if isAudited && !isRepeat {
		err = trail.Around(ctx, s.store, record.Merchant, record, refund)
	} else if err == nil { // In the older formats, the refund of a balance payment does not wait for the arbiter.
		err = refund()
	}
	if errors.Is(err, failed) { // The answer has the refund with its code.
		return answer, nil
	}
	return answer, err
}

// describeRefund completes a record from its payment. isRepeat means that the payment has a refund with that number.
func (s *Service) describeRefund(ctx context.Context, record *accounting.Action) (isRepeat bool, _ error) {
	var refunded int64
	if gateway.PaymentAccount(record.Payment) != "" {
		p, err := s.gateway.OwnPayment(ctx, "", record.Payment)
		if err != nil {
			return false, err
		}
		v := p.View()
		record.Merchant, record.Buyer, record.Currency, refunded = v.Merchant, v.TopUp, v.Currency, v.Refunded
		isRepeat = slices.ContainsFunc(v.Refunds, func(r gateway.RefundView) bool { return r.RefundNo == record.Number })
	} else {
		p, paymentErr := s.Balances.Get(ctx, record.Payment)
		refunds, err := s.Balances.Refunds(ctx, record.Payment)
		if err := cmp.Or(paymentErr, err); err != nil {
			return false, err
		}
		record.Merchant, record.Buyer, record.Currency, refunded = s.merchantID(p.Merchant), p.Buyer, p.Currency, p.Refunded
		isRepeat = slices.ContainsFunc(refunds, func(r *api.Refund) bool { return r.RefundNo == record.Number })
	}
	record.Old = accounting.Values{"refunded": refunded}
	record.New = accounting.Values{"refunded": refunded + record.Amount}
	return isRepeat, nil
}
