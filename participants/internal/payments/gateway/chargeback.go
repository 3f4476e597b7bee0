package gateway

import (
	"cmp"
	"context"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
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
	// Withheld is added to the merchant's book.
	Withheld accounting.Counters
	Change   store.Change
	Branches []client.Branch
}

// AdjustmentRequest is what an operator posts for a payment.
type AdjustmentRequest struct {
	ID, Channel  string
	Amount, Fee  int64
	IsChargeback bool
}

// PrepareAdjustment commits nothing. f is the case that the adjustment ends, or nil.
// The change replaces the version that was checked, so a concurrent refund or correction either precedes it or sees it.
func (s *Service) PrepareAdjustment(ctx context.Context, paymentID string, in AdjustmentRequest, f *dayend.Finding) (*Adjusted, error) {
	account := PaymentAccount(paymentID)
	if account == "" {
		return nil, problem.Invalid("payment", "it must be the id of a channel payment; refund a balance payment, or adjust its merchant")
	}
	p, stored, err := s.loadPayment(ctx, account)
	if err != nil || p == nil {
		return nil, cmp.Or(err, problem.NotFound("payment", paymentID))
	}
	made := adjustedAmount{ID: in.ID, Amount: in.Amount, Fee: in.Fee, Attempt: p.collecting().OrderID}
	for _, a := range p.Attempts {
		if a.Channel == in.Channel && p.collecting().Channel != in.Channel {
			made.Attempt = a.OrderID
		}
	}
	purpose := history.Purpose{IsChargeback: in.IsChargeback}
	var isListed bool
	if f != nil {
		made.Attempt = cmp.Or(p.RowOf(f).order, made.Attempt)
		purpose, isListed, err = p.admitCase(f, in.Amount)
	}
	if err := cmp.Or(err, p.admitAdjustment(in.Amount, isListed), p.admitFee(in.Fee)); err != nil {
		return nil, err
	}
	result := &Adjusted{Merchant: p.Merchant, OrderNo: p.Request.OrderNo, Buyer: p.Request.TopUp, RefundableBefore: p.refundable(), Adjustment: accounting.Adjustment{
		Account: accounting.Merchant, Currency: p.Request.Currency, Amount: in.Amount, Terms: p.Terms, Returned: p.returned(),
	}}
	if result.Buyer != "" {
		result.Account = accounting.Buyers
	}
	before := p.stake()
	p.Adjusted = append(p.Adjusted, made)
	p.history.SetPurpose(in.ID, purpose)
	p.mayOverdraw = true
	result.Channel = p.attemptNumbered(made.Attempt).Channel
	result.RefundableAfter = p.refundable()
	result.Change = s.Store.Write(account, stored, p)
	if result.Change.Add, result.Withheld, err = p.historyChanges(); err != nil {
		return nil, err
	}
	result.Branches, err = s.Balances.StakeBranches(before, p.stake())
	return result, err
}

// admitCase checks an adjustment against its case. isListed means that a statement shows a sale or refund that justifies the amount.
func (p *Payment) admitCase(f *dayend.Finding, amount int64) (_ history.Purpose, isListed bool, _ error) {
	row := p.RowOf(f)
	if _, open := p.undecided(row.Refund); open != nil {
		return history.Purpose{}, false, problem.Conflict("wrong_state", "case", "the refund is posted when its channel answers; wait for that or use POST /payments/%s/resolve, and then adjust what still differs", open.ID)
	}
	if d, isJudged := p.differenceOf(f); isJudged {
		if d.IsEstimate {
			return d.Purpose(), false, nil
		}
		return d.Purpose(), history.IsAboutRow(d.Purpose().Class), wrongAmount(amount, d.Amount, p.Request.Currency)
	}
	earlier := p.adjustmentOf(cmp.Or(row.Refund, row.order))
	isCorrected := earlier != nil && earlier.At.UnixMilli() >= f.FoundMS || row.State == channelfile.Paid && row.ListedAsPaid(f)
	if isCorrected || p.isOutdated(f) {
		return history.Purpose{}, false, problem.Conflict("wrong_state", "case", outdatedCase)
	}
	_, currency := CorrectionOf(f)
	return UnjudgedPurpose(f), currency != "" && history.IsAboutRow(f.Class), CheckCorrection(f, amount, p.Request.Currency)
}

// admitAdjustment keeps a payment between nothing and its amount. Only a statement can show that more was collected.
func (p *Payment) admitAdjustment(amount int64, isListed bool) error {
	if p.Outcome == "" || len(p.Attempts) == 0 {
		return p.wrongState("adjusted")
	}
	if p.collected()+amount < 0 {
		return problem.Refused("adjustment_exceeds_payment", "amount", "the channel has collected %d that it has not taken back, in minor units of %s", p.collected(), p.Request.Currency)
	}
	if most := max(0, p.Request.Amount-p.collected(), history.Judge(p.forJudge()).TakenBack); amount > most && !isListed {
		return problem.Refused("adjustment_exceeds_payment", "amount", "at most %d can be credited, in minor units of %s; more needs the case of a statement that lists it", most, p.Request.Currency)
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
