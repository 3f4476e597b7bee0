package adjust

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/balance"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// plan finds the accounts that a request adjusts. It posts nothing.
func (s *Service) plan(ctx context.Context, in request, author accounting.Author) (*plan, error) {
	c, err := s.Settings.Current(ctx)
	if err != nil {
		return nil, err
	}
	p := &plan{day: c.Day(author.At), record: accounting.Action{
		ID: idOf(in.Number), Type: "adjustment." + in.Type, Author: author, Number: in.Number, Amount: in.Amount, Old: accounting.Values{}, New: accounting.Values{},
	}}
	var found *recon.Finding
	if in.Case != "" {
		if found, err = s.planCase(ctx, p, &in); err != nil {
			return nil, err
		}
	}
	if isFromCase := found != nil && found.Channel == in.Channel && !in.movesBank(); in.Channel != "" && !isFromCase && s.Payments.Channels[in.Channel] == nil {
		return nil, problem.NotFound("channel", in.Channel)
	}
	switch {
	case in.movesBank():
		err = s.planBank(ctx, c, p, in)
	case in.Payment != "":
		err = s.planPayment(ctx, p, in, found)
	case in.Type == typeChargeback:
		err = problem.Invalid("payment", "a chargeback must name its payment, so that the amount cannot be refunded too")
	case in.Merchant != "":
		err = s.planMerchant(ctx, c, p, in)
	case in.Buyer != "":
		err = s.planBuyer(ctx, p, in)
	case accounting.CheckCurrency(in.Currency) != nil:
		err = problem.Invalid("currency", "%v", accounting.CheckCurrency(in.Currency))
	default:
		p.Adjustment = atPar(accounting.Adjustments, in.Currency)
	}
	switch {
	case err != nil:
		return nil, err
	case in.Currency != "" && in.Currency != p.Currency:
		return nil, problem.Invalid("currency", "the amount must be in %s", p.Currency)
	case in.Fee != 0 && p.Account != accounting.Merchant:
		return nil, problem.Invalid("fee", "only a merchant pays fees")
	}
	p.Channel = cmp.Or(in.Channel, p.Channel)
	p.Amount = in.Amount
	p.Fee = in.Fee
	p.record.Currency = p.Currency
	if in.Fee != 0 {
		p.record.New["fee"] = in.Fee
	}
	return p, nil
}

func atPar(account, currency string) accounting.Adjustment {
	return accounting.Adjustment{Account: account, Currency: currency, Terms: accounting.AtPar(0, currency, accounting.Price{})}
}

// planCase completes the request from its case. A case about one of our payments adjusts that payment, whose version then keeps the
// case from being booked or reversed as well.
func (s *Service) planCase(ctx context.Context, p *plan, in *request) (*recon.Finding, error) {
	f, change, err := s.Cases.PrepareAdjustment(ctx, in.Case, in.Number, p.record.Author)
	if err != nil {
		return nil, err
	}
	p.changes = append(p.changes, change)
	p.record.New["case"] = f.ID
	if f.Kind == channelfile.Bill {
		return f, planBankCase(p, in, f)
	} else if in.movesBank() {
		return nil, problem.Invalid("type", "the case is about a channel's statement, so it must be chargeback or correction")
	}
	day, err := time.Parse("20060102", f.Day)
	if err != nil {
		return nil, fmt.Errorf("the day of case %s: %w", f.ID, err)
	}
	if in.Channel != "" && in.Channel != f.Channel {
		return nil, problem.Invalid("channel", "the case is about channel %s", f.Channel)
	}
	switch own, err := s.Payments.OwnPayment(ctx, "", gateway.PaymentOf(f)); {
	case problem.IsNotFound(err):
		in.Currency = cmp.Or(in.Currency, cmp.Or(f.Theirs, f.Ours, &recon.Row{}).Currency)
		in.Merchant = cmp.Or(in.Merchant, f.Merchant)
		namesAnother := settings.MerchantID(in.Merchant) != settings.MerchantID(f.Merchant) || in.Payment != "" || in.Buyer != ""
		if f.Merchant != "" && namesAnother {
			return nil, problem.Invalid("case", "the line was posted to merchant %s; name that merchant or nothing", f.Merchant)
		}
		if err := gateway.CheckCorrection(f, in.Amount, in.Currency); err != nil {
			return nil, err
		}
	case err != nil:
		return nil, err
	case cmp.Or(in.Payment, own.ID) != own.ID || in.Merchant != "" || in.Buyer != "":
		return nil, problem.Invalid("case", "the case is about payment %s; name that payment or nothing", own.ID)
	default:
		in.Payment = own.ID
	}
	in.Channel = f.Channel
	p.channelNo = f.Key
	p.day = min(p.day, day.Format(time.DateOnly)) // It is settled with its day, if that is still open.
	return f, nil
}

func (s *Service) planPayment(ctx context.Context, p *plan, in request, f *recon.Finding) error {
	change := gateway.AdjustmentRequest{ID: p.record.ID, Channel: in.Channel, Amount: in.Amount, Fee: in.Fee, IsChargeback: in.Type == typeChargeback}
	adjusted, err := s.Payments.PrepareAdjustment(ctx, in.Payment, change, f)
	if err != nil {
		return err
	}
	if f == nil && in.Channel != "" && in.Channel != adjusted.Channel {
		return problem.Invalid("channel", "the payment went through channel %s", adjusted.Channel)
	}
	p.Adjustment = adjusted.Adjustment
	p.orderNo = adjusted.OrderNo
	p.changes = append(p.changes, adjusted.Change)
	p.branches = adjusted.Branches
	p.withheld = adjusted.Withheld
	p.record.Merchant, p.record.Buyer, p.record.Payment = adjusted.Merchant, adjusted.Buyer, in.Payment
	p.record.Old["refundable"] = adjusted.RefundableBefore
	p.record.New["refundable"] = adjusted.RefundableAfter
	if adjusted.Buyer == "" {
		return nil
	}
	buyer, err := s.Balances.Buyer(ctx, adjusted.Buyer)
	if err == nil {
		p.recordBalance(buyer)
	}
	return err
}

func (p *plan) recordBalance(buyer *balance.Buyer) {
	p.record.Old["balance"] = buyer.Balance + buyer.Frozen
	p.record.New["balance"] = buyer.Balance + buyer.Frozen + p.record.Amount
}

// planMerchant converts another currency at the current rate.
func (s *Service) planMerchant(ctx context.Context, c *settings.Settings, p *plan, in request) error {
	id, m, err := s.Merchant(ctx, in.Merchant)
	if err != nil {
		return err
	}
	p.record.Merchant = id
	p.Adjustment = atPar(accounting.Merchant, cmp.Or(in.Currency, m.Currency))
	if p.Terms, err = accounting.Quote(max(1, in.Amount, -in.Amount), p.Currency, m.Currency, c.Rates, accounting.Price{}); err != nil {
		return problem.Refused("no_rate", "currency", "%.200v", err)
	}
	return nil
}

// planBuyer checks what a credit's branch does not. An account's existence and currency never change.
func (s *Service) planBuyer(ctx context.Context, p *plan, in request) error {
	buyer, err := s.Balances.Buyer(ctx, in.Buyer)
	if err != nil {
		return err
	}
	if buyer.Status == core.StatusClosed && buyer.Debt == 0 {
		return problem.Refused("account_closed", "buyer", "the buyer is closed")
	}
	p.Adjustment = atPar(accounting.Buyers, buyer.Currency)
	p.branches = s.Balances.StakeBranches(core.Stake{}, core.Stake{Buyer: buyer.ID, Currency: buyer.Currency, Credit: in.Amount, MayOverdraw: true})
	p.record.Buyer = buyer.ID
	p.recordBalance(buyer)
	return nil
}
