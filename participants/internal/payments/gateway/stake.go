package gateway

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

// stake derives what the payment has changed in the balance service. Each commit of the payment carries the difference,
// so the two always agree. A top-up's refund takes the buyer's money when it is requested, and returns it only if it fails.
func (p *Payment) stake() core.Stake {
	if p.Claimant == "" {
		return core.Stake{}
	}
	st := core.Stake{Merchant: p.Claimant, OrderNo: p.Request.OrderNo, Buyer: p.Request.TopUp, Currency: p.Request.Currency, Collected: p.isCharged()}
	st.Claimed = p.Outcome == "" || st.Collected
	st.Reservation = p.Request.Order != ""
	st.Unrelated = p.Unrelated
	if p.paysOtherOrder() {
		st.OtherOrder = core.ReservationAccount(p.Claimant, p.Request.Order)
	}
	if st.Buyer == "" {
		return st
	}
	st.ClaimsBuyer = p.ClaimsBuyer && p.mayCreditBuyer()
	st.Credit = p.kept() - p.RefundTotal(Processing)
	st.MayOverdraw = p.mayOverdraw
	return st
}

func (p *Payment) paysOtherOrder() bool {
	return p.Request.Order != "" && p.Request.Order != api.OrderID(p.Claimant, p.Request.OrderNo)
}

// HasReleasedOrder reports whether the payment has ended unpaid, so that a balance payment may have its order number.
func (p *Payment) HasReleasedOrder() bool { return p.Claimant != "" && !p.stake().Claimed }

// commitPayment commits a payment's changes together with the change of its stake.
func (s *Service) commitPayment(ctx context.Context, before core.Stake, p *Payment, changes []store.Change) (err error) {
	defer func(began time.Time) {
		if !errors.Is(err, store.ErrConflict) { // That may have ended without a transaction.
			s.commitTime.Store(int64(s.Store.Now().Sub(began)))
		}
	}(s.Store.Now())
	labels := map[string]string{"payment_id": p.ID, "order_no": p.Request.OrderNo}
	if p.stake() == before {
		return s.Store.CommitWith(ctx, labels, nil, changes...)
	}
	branches, err := s.Balances.StakeBranches(before, p.stake())
	if err != nil {
		return err
	}
	if p.stake().Credit < before.Credit { // A copy of the request may have taken the money, so the payment's version is checked first.
		branches[len(branches)-1].After = []string{"1"}
	}
	err = s.Store.CommitWith(ctx, labels, branches, changes...)
	if abort, ok := errors.AsType[store.AbortError](err); ok && core.StakeRefusal(abort.Transaction) != nil {
		return cmp.Or(s.checkUnchanged(ctx, p, changes), core.StakeRefusal(abort.Transaction))
	}
	return err
}

// checkUnchanged returns store.ErrConflict if a copy of the request may have caused a refusal by claiming the order first.
func (s *Service) checkUnchanged(ctx context.Context, p *Payment, changes []store.Change) error {
	own := changes[slices.IndexFunc(changes, func(c store.Change) bool { return c.Account == PaymentAccount(p.ID) })]
	stored, err := s.Store.Read(ctx, own.Account)
	if err == nil && (stored[0].Pending > 0 || stored[0].Version >= own.Write.Version) {
		return store.ErrConflict
	}
	return err
}

// ClaimOf returns the channel payment that holds an order number in this region's database, or nil.
func (s *Service) ClaimOf(ctx context.Context, merchant, orderNo string) (*Payment, error) {
	stored, _, readErr := s.Store.Local(ctx, PaymentAccount(PaymentID(merchant, orderNo)))
	p, err := decodePayment(stored)
	if err := cmp.Or(readErr, err); err != nil || p == nil || !p.stake().Claimed {
		return nil, err
	}
	return p, nil
}

// checkStake returns a problem if a new payment cannot have its top-up or its reservation.
func (s *Service) checkStake(ctx context.Context, from Caller, p *Payment) (err error) {
	switch in := p.Request; {
	case in.Order != "":
		err = s.Balances.CheckReservation(ctx, p.Claimant, in.OrderNo, in.Order)
	case in.TopUp == "":
	case !from.TopUps:
		err = problem.Refused("top_up", "top_up", "the merchant's settings do not allow top_ups")
	default:
		p.ClaimsBuyer, err = s.Balances.CheckTopUp(ctx, in.TopUp, in.Currency, in.Amount)
	}
	if err != nil || p.Request.TopUp == "" && !p.paysOtherOrder() {
		return err
	}
	if p.Unrelated, err = s.Balances.IsAudited(ctx); err != nil || p.Unrelated { // The claim checks it under the order's lock.
		return err
	}
	if p.paysOtherOrder() {
		return problem.Unavailable("the data format is being switched")
	}
	return s.Balances.CheckUnreserved(ctx, p.Claimant, p.Request.OrderNo)
}

// mayCreditBuyer reports whether a top-up is open, or has a refund that is open and may fail.
func (p *Payment) mayCreditBuyer() bool { return p.Outcome == "" || p.RefundTotal(Processing) > 0 }

// CheckNoOpenTopUp returns a problem that names a top-up which may still credit a buyer. It reads the payments that have background work
// in this region's database, so it can miss one. The buyer's own account refuses the closing for every top-up with ClaimsBuyer.
func (s *Service) CheckNoOpenTopUp(ctx context.Context, buyer string) error {
	return s.Store.Scan(ctx, "due_ms > 0", nil, func(id string, a store.Account) error {
		if kind, _, _ := store.Split(id); kind != store.KindPayment {
			return nil
		}
		p, err := store.Decode[Payment](a)
		if err == nil && p.Request.TopUp == buyer && p.mayCreditBuyer() {
			return problem.Conflict("account_not_empty", "id", "top-up %s may still credit the buyer; wait until it or its refund has ended", p.ID)
		}
		return err
	})
}

// PostOperatorRefund refunds any channel payment, including a top-up.
func (s *Service) PostOperatorRefund(r *http.Request, in RefundRequest) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), store.RequestTimeout)
	defer cancel()
	p, err := s.OwnPayment(ctx, "", r.PathValue("id"))
	if err == nil {
		p, err = s.act(r.WithContext(ctx), Caller{ID: p.Merchant}, func(p *Payment) error { return s.requestRefund(ctx, p, in) })
	}
	return answerRefund(p, in, err)
}
