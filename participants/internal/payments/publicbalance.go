package payments

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/trail"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

// This file lets a merchant query and refund its balance payments with signed requests. An operator's refund has the same form.

// balanceView has the fields of PaymentView that apply to a balance payment.
type balanceView struct {
	ID       string        `json:"id"`
	Merchant string        `json:"merchant"`
	OrderNo  string        `json:"order_no"`
	State    gateway.State `json:"state"`
	Method   string        `json:"method"`
	Amount   int64         `json:"amount"`
	Currency string        `json:"currency"`
	Refunded int64         `json:"refunded"`
	Reason   string        `json:"reason,omitempty"`
}

// balancePayment returns the payment that a request names. A refused one is between the buyer and the checkout, and is not found.
func (s *Service) balancePayment(r *http.Request, from gateway.Caller) (*balanceView, error) {
	merchant := from.BalanceID(from.ID)
	id := cmp.Or(r.PathValue("id"), api.PaymentID(merchant, r.URL.Query().Get("order_no")))
	if j, err := s.joined(r.Context()); j == nil {
		return nil, cmp.Or(err, problem.NotFound("payment", id))
	}
	var p *api.Payment
	var err error
	if r.PathValue("id") == "" {
		p, err = s.Balances.GetByOrderNo(r.Context(), merchant, r.URL.Query().Get("order_no"))
	} else {
		p, err = s.Balances.Get(r.Context(), id)
	}
	switch {
	case problem.IsNotFound(err), err == nil && (p.Merchant != merchant || p.State == api.Refused):
		return nil, problem.NotFound("payment", id)
	case err != nil:
		return nil, err
	}
	return &balanceView{p.ID, from.ID, p.OrderNo, gateway.State(p.State), accounting.Balance, p.Amount, p.Currency, p.Refunded, p.Reason}, nil
}

func (s *Service) refundBalance(r *http.Request, from gateway.Caller) (any, error) {
	in, err := jsonapi.Decode[gateway.RefundRequest](r.Body)
	if err != nil {
		return nil, err
	}
	p, err := s.balancePayment(r, from)
	if err != nil {
		return nil, err
	}
	return s.refundToBalance(r.Context(), p.ID, p.Currency, in)
}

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
	if err := s.describePayment(ctx, &record); err != nil {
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
	if isAudited {
		err = trail.Around(ctx, s.store, record.Merchant, record, refund)
	} else if err == nil { // In the older formats, the refund of a balance payment does not wait for the arbiter.
		err = refund()
	}
	if errors.Is(err, failed) { // The answer has the refund with its code.
		return answer, nil
	}
	return answer, err
}

// describePayment completes a record from its payment.
func (s *Service) describePayment(ctx context.Context, record *accounting.Action) error {
	if gateway.PaymentAccount(record.Payment) != "" {
		p, err := s.gateway.OwnPayment(ctx, "", record.Payment)
		if err == nil {
			record.Merchant, record.Buyer, record.Currency = p.Merchant, p.Request.TopUp, p.Request.Currency
		}
		return err
	}
	p, err := s.Balances.Get(ctx, record.Payment)
	if err == nil {
		record.Merchant, record.Buyer, record.Currency = s.merchantID(p.Merchant), p.Buyer, p.Currency
	}
	return err
}

func (s *Service) refundToBalance(ctx context.Context, id, currency string, in gateway.RefundRequest) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, gateway.RequestWait)
	defer cancel()
	made, err := s.Balances.Refund(ctx, id, api.RefundRequest{RefundNo: in.RefundNo, Amount: in.Amount}, "")
	if err != nil {
		return nil, err
	}
	result := map[api.State]gateway.State{api.Paid: gateway.Refunded, api.Processing: gateway.Processing, api.Refused: gateway.Failed}[made.State]
	view := gateway.RefundView{RefundRequest: in, ID: core.EntryID(id, made.Gid), State: result, Code: made.Reason, Created: time.UnixMilli(made.CreatedMS).UTC(), Currency: currency}
	if result == gateway.Refunded {
		view.RefundedAt = time.UnixMilli(made.DecidedMS).UTC()
	}
	return problem.WithStatus(gateway.RefundStatus[result], view), nil
}
