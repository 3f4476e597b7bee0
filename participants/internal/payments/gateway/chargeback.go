package gateway

import (
	"cmp"
	"context"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file applies an operator's adjustment, such as a chargeback, to a payment. The adjustment's batch has the posting.

// adjustedAmount is a change to what the channel has collected.
type adjustedAmount struct {
	ID     string `json:"id"`
	Amount int64  `json:"amount"`
	Fee    int64  `json:"fee,omitempty"`
	// Attempt is the order's number at the channel.
	Attempt string `json:"attempt"`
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
func (s *Service) PrepareAdjustment(ctx context.Context, paymentID, id, channelName string, amount, fee int64, f *dayend.Finding) (*Adjusted, error) {
	account := PaymentAccount(paymentID)
	if account == "" {
		return nil, problem.Invalid("payment", "it must be the id of a channel payment; refund a balance payment, or adjust its merchant")
	}
	p, stored, err := store.Load[*Payment](ctx, s.Store, account)
	if err != nil || p == nil {
		return nil, cmp.Or(err, problem.NotFound("payment", paymentID))
	}
	made := adjustedAmount{ID: id, Amount: amount, Fee: fee, Attempt: p.collecting().OrderID}
	for _, a := range p.Attempts {
		if a.Channel == channelName && p.collecting().Channel != channelName {
			made.Attempt = a.OrderID
		}
	}
	if f != nil && PaymentOf(f) == p.ID {
		made.Attempt = cmp.Or(p.RowOf(f).order, made.Attempt)
		err = p.admitCase(f)
	}
	if err := cmp.Or(err, p.admitAdjustment(amount), p.admitFee(fee)); err != nil {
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
	result.Channel = p.attemptNumbered(made.Attempt).Channel
	result.RefundableAfter = p.refundable()
	result.Change = s.Store.Write(account, stored, p)
	result.Branches, err = s.Balances.StakeBranches(before, p.stake())
	return result, err
}

// admitCase refuses a case whose difference has another posting, or may still get one.
func (p *Payment) admitCase(f *dayend.Finding) error {
	row := p.RowOf(f)
	if earlier := p.adjustmentOf(cmp.Or(row.Refund, row.order)); earlier != nil && earlier.At.UnixMilli() >= f.FoundMS {
		return problem.Conflict("wrong_state", "case", "the action %s has already corrected this difference; repeat it to end the case", earlier.Action)
	}
	if _, open := p.undecided(row.Refund); open != nil {
		return problem.Conflict("wrong_state", "case", "the refund is posted when its channel answers; wait for that or use POST /payments/%s/resolve, and then adjust what still differs", open.ID)
	}
	if row.State == channelfile.Paid && row.ListedAsPaid(f) {
		return problem.Conflict("wrong_state", "case", "the statement's amount has been posted since; close the case")
	}
	return nil
}

func (p *Payment) admitAdjustment(amount int64) error {
	if p.Outcome == "" || len(p.Attempts) == 0 {
		return p.wrongState("adjusted")
	}
	if collected := p.kept() + p.refunded(); collected+amount < 0 {
		return problem.Refused("adjustment_exceeds_payment", "amount", "the channel has collected %d that it has not taken back, in minor units of %s", collected, p.Request.Currency)
	}
	return nil
}

func (p *Payment) admitFee(fee int64) error {
	var charged int64
	if p.isCharged() {
		charged = p.Terms.Fee
	}
	for _, a := range p.Adjusted {
		charged += a.Fee
	}
	if charged+fee < 0 {
		return problem.Refused("adjustment_exceeds_payment", "fee", "%d of the payment's fee can be returned, in minor units of %s", charged, p.Terms.Currency)
	}
	return nil
}
