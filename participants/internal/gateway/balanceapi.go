package gateway

import (
	"cmp"
	"context"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/shop"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

// This file lets a merchant query and refund its balance payments with signed requests.

// balanceView has the fields of paymentView that apply to a balance payment.
type balanceView struct {
	ID       string `json:"id"`
	Merchant string `json:"merchant"`
	OrderNo  string `json:"order_no"`
	State    state  `json:"state"`
	Method   string `json:"method"`
	Amount   int64  `json:"amount"`
	Currency string `json:"currency"`
	Refunded int64  `json:"refunded"`
}

// balancePayment returns the payment that a request names. A refused one is between the buyer and the checkout, and is not found.
func (s *Service) balancePayment(r *http.Request, from caller) (*balanceView, error) {
	merchant := from.balanceID(from.id)
	id := cmp.Or(r.PathValue("id"), api.PaymentID(merchant, r.URL.Query().Get("order_no")))
	if j, err := s.joined(r.Context()); j == nil {
		return nil, cmp.Or(err, notFound("payment", id))
	}
	var p *api.Payment
	var err error
	if r.PathValue("id") == "" {
		p, err = s.Balances.GetByOrderNo(r.Context(), merchant, r.URL.Query().Get("order_no"))
	} else {
		p, err = s.Balances.Get(r.Context(), id)
	}
	switch {
	case isNotFound(err), err == nil && (p.Merchant != merchant || p.State == api.Refused):
		return nil, notFound("payment", id)
	case err != nil:
		return nil, err
	}
	return &balanceView{p.ID, from.id, p.OrderNo, state(p.State), books.Balance, p.Amount, p.Currency, p.Refunded}, nil
}

func (s *Service) refundBalance(r *http.Request, from caller, in refundRequest) (any, error) {
	p, err := s.balancePayment(r, from)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestWait)
	defer cancel()
	made, err := s.Balances.Refund(ctx, p.ID, api.RefundRequest{RefundNo: in.RefundNo, Amount: in.Amount}, "")
	if err != nil {
		return nil, err
	}
	result := map[api.State]state{api.Paid: refunded, api.Processing: processing, api.Refused: failed}[made.State]
	view := refundView{refundRequest: in, ID: shop.EntryID(p.ID, made.Gid), State: result, Code: made.Reason, Created: time.UnixMilli(made.CreatedMS).UTC()}
	if result == refunded {
		view.RefundedAt = time.UnixMilli(made.DecidedMS).UTC()
	}
	return withStatus(refundStatus[result], view), nil
}
