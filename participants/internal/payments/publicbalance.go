package payments

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

// This file lets a merchant query and refund its balance payments with signed requests.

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
