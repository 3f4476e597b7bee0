package gateway

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/shop"
)

// stake derives what the payment has changed in the balance service. Each commit of the payment carries the difference,
// so the two always agree. A top-up's refund takes the buyer's money when it is requested, and returns it only if it fails.
func (p *payment) stake() shop.Stake {
	if p.Claimant == "" {
		return shop.Stake{}
	}
	st := shop.Stake{Merchant: p.Claimant, OrderNo: p.Request.OrderNo, Buyer: p.Request.TopUp, Currency: p.Request.Currency, Collected: p.Outcome == paid}
	for _, a := range p.Adjustments {
		if orderIDPattern.MatchString(a.Number) {
			st.Collected = a.Action == actionBook
		}
	}
	st.Claimed = p.Outcome == "" || st.Collected
	if st.Buyer == "" {
		return st
	}
	st.Credit = p.corrected()
	if p.Outcome == paid {
		st.Credit += p.Request.Amount - p.refundTotal(processing, refunded)
	}
	return st
}

// commitPayment commits a payment's changes together with the change of its stake.
func (s *Service) commitPayment(ctx context.Context, before shop.Stake, p *payment, changes []store.Change) error {
	defer func(began time.Time) { s.commitTime.Store(int64(s.now().Sub(began))) }(s.now())
	labels := map[string]string{"payment_id": p.ID, "order_no": p.Request.OrderNo}
	if p.stake() == before {
		return s.store.CommitWith(ctx, labels, nil, changes...)
	}
	if s.Balances == nil {
		return notJoined("changes to this payment")
	}
	branches := s.Balances.Branches(before, p.stake())
	if p.stake().Credit < before.Credit { // A copy of the request may have taken the money, so the payment's version is checked first.
		branches[len(branches)-1].After = []string{"1"}
	}
	err := s.store.CommitWith(ctx, labels, branches, changes...)
	if errors.Is(err, store.ErrConflict) {
		return cmp.Or(shop.Refusal(err), err)
	}
	return err
}

func (s *Service) checkTopUp(ctx context.Context, from caller, p *payment) error {
	switch in := p.Request; {
	case in.TopUp == "":
		return nil
	case p.Claimant == "":
		return notJoined("top-ups")
	case !from.TopUps:
		return refused("top_up", "top_up", "the merchant's settings do not allow top_ups")
	default:
		return s.Balances.CheckTopUp(ctx, in.TopUp, in.Currency, in.Amount)
	}
}

// postOperatorRefund refunds any channel payment, including a top-up.
func (s *Service) postOperatorRefund(r *http.Request) (any, error) {
	in, err := jsonapi.Decode[refundRequest](r.Body)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
	defer cancel()
	p, err := s.ownPayment(ctx, "", r.PathValue("id"))
	if err == nil {
		p, err = s.act(r.WithContext(ctx), caller{id: p.Merchant}, func(p *payment) error { return p.requestRefund(in, s.clock()) })
	}
	return answerRefund(p, in, err)
}
