package gateway

import (
	"cmp"
	"context"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file applies an operator's adjustment, such as a chargeback, to a payment. The adjustment's batch has the posting.

// adjustedAmount is a change to what the channel has collected.
type adjustedAmount struct {
	ID     string `json:"id"`
	Amount int64  `json:"amount"`
	// Attempt is the order's number at the channel. Settles is the order or refund number of the case that it has ended, if any.
	Attempt string `json:"attempt"`
	Settles string `json:"settles,omitempty"`
}

// Adjusted is a payment's part in the transaction of an adjustment.
type Adjusted struct {
	accounting.Adjustment
	Merchant, OrderNo, Buyer          string
	RefundableBefore, RefundableAfter int64
	Change                            store.Change
	Branches                          []client.Branch
}

// PrepareAdjustment commits nothing. f is the case that the adjustment ends, or nil.
// The change replaces the version that was checked, so a concurrent refund or correction either precedes it or sees it.
func (s *Service) PrepareAdjustment(ctx context.Context, paymentID, id string, amount int64, f *dayend.Finding) (*Adjusted, error) {
	account := PaymentAccount(paymentID)
	if account == "" {
		return nil, problem.Invalid("payment", "it must be the id of a channel payment; refund a balance payment, or adjust its merchant")
	}
	p, stored, err := store.Load[*Payment](ctx, s.Store, account)
	if err != nil || p == nil {
		return nil, cmp.Or(err, problem.NotFound("payment", paymentID))
	}
	made := adjustedAmount{ID: id, Amount: amount, Attempt: p.collecting().OrderID}
	if f != nil && PaymentOf(f) == p.ID {
		row := p.RowOf(f)
		made.Settles = cmp.Or(row.Refund, row.order)
		if !p.isCollected() && !p.isCorrected() {
			made.Attempt = cmp.Or(row.order, made.Attempt)
		}
	}
	if err := p.admitAdjustment(made, f); err != nil {
		return nil, err
	}
	result := &Adjusted{Merchant: p.Merchant, OrderNo: p.Request.OrderNo, Buyer: p.Request.TopUp, RefundableBefore: p.refundable(), Adjustment: accounting.Adjustment{
		Account: accounting.Merchant, Currency: p.Request.Currency, Amount: amount, Terms: p.Terms, Returned: p.returned(),
	}}
	if result.Buyer != "" {
		result.Account = accounting.Buyers
	}
	before := p.stake()
	p.Adjusted = append(p.Adjusted, made)
	p.mayOverdraw = true
	result.Channel = p.collecting().Channel
	result.RefundableAfter = p.refundable()
	result.Change = s.Store.Write(account, stored, p)
	result.Branches, err = s.Balances.StakeBranches(before, p.stake())
	return result, err
}

func (p *Payment) admitAdjustment(a adjustedAmount, f *dayend.Finding) error {
	collected := p.kept() + p.refunded()
	switch earlier := p.adjustmentOf(a.Settles); {
	case p.Outcome == "" || len(p.Attempts) == 0:
		return p.wrongState("adjusted")
	case earlier != nil && earlier.At.UnixMilli() >= f.FoundMS: // That request has yet to end the case.
		return problem.Conflict("wrong_state", "case", "the action %s has already corrected this difference; repeat it to end the case", earlier.Action)
	case collected+a.Amount < 0:
		return problem.Refused("adjustment_exceeds_payment", "amount", "the channel has collected %d that it has not taken back, in minor units of %s", collected, p.Request.Currency)
	}
	return nil
}

// isAdjusted reports whether booking or reversing a row could repeat an adjustment.
func (p *Payment) isAdjusted(row OrderRow) bool {
	return slices.ContainsFunc(p.Adjusted, func(a adjustedAmount) bool { return row.Refund == "" || a.Settles == row.Refund })
}
