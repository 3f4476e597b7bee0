package adjust

import (
	"context"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file plans the adjustments that record a movement of the bank account. A positive amount is money that has come in.

// The types of those adjustments.
const (
	typeRemittance     = "remittance"
	typeReturnedPayout = "returned_payout"
	typeRepayment      = "repayment"
	typeBank           = "bank"
)

func (in request) movesBank() bool {
	return slices.Contains([]string{typeRemittance, typeReturnedPayout, typeRepayment, typeBank}, in.Type)
}

func (in request) checkBank() error {
	isMerchants := in.Type == typeReturnedPayout || in.Type == typeRepayment
	switch {
	case in.Payment != "" || in.Fee != 0:
		return problem.Invalid("type", "a movement of the bank has no payment and no fee")
	case isMerchants != (in.Merchant != ""):
		return problem.Invalid("merchant", "a returned payout and a repayment need it, and no other movement of the bank takes it")
	case (in.Type == typeRemittance) != (in.Channel != ""):
		return problem.Invalid("channel", "a remittance needs it, and no other movement of the bank takes it")
	case in.Type != typeBank && in.Buyer != "":
		return problem.Invalid("buyer", "only the type bank takes it")
	}
	return nil
}

// planBankCase completes the request from a case about the bank's statement.
func planBankCase(p *plan, in *request, f *recon.Finding) error {
	if !in.movesBank() {
		return problem.Invalid("type", "the case is about the bank's statement, so it must be remittance, returned_payout, repayment or bank")
	}
	if _, currency := gateway.CorrectionOf(f); in.Currency == "" {
		in.Currency = currency
	}
	merchant, cycle, _ := strings.Cut(f.Key, ":")
	isAboutPayout := problem.CheckDay("cycle", cycle) == nil
	if isAboutPayout && in.Merchant != "" && settings.MerchantID(in.Merchant) != merchant {
		return problem.Invalid("merchant", "the case is about the payout %s", f.Key)
	}
	if isAboutPayout && f.Class == recon.Short {
		p.settlement = f.Key
	}
	p.channelNo = f.Key
	return gateway.CheckCorrection(f, in.Amount, in.Currency)
}

func (s *Service) planBank(ctx context.Context, c *settings.Settings, p *plan, in request) (err error) {
	switch {
	case in.Merchant != "":
		if err = s.planMerchant(ctx, c, p, in); err == nil && p.Terms.Currency != p.Currency {
			err = problem.Invalid("currency", "the merchant is settled in %s", p.Terms.Currency)
		}
	case in.Buyer != "":
		err = s.planBuyer(ctx, p, in)
	case accounting.CheckCurrency(in.Currency) != nil:
		err = problem.Invalid("currency", "%v", accounting.CheckCurrency(in.Currency))
	case in.Type == typeRemittance:
		p.Adjustment = atPar("channel:"+in.Channel, in.Currency)
	default:
		p.Adjustment = atPar(accounting.Adjustments, in.Currency)
	}
	p.Source = accounting.Bank
	if in.Type == typeReturnedPayout {
		p.Source = accounting.Payouts
	}
	return err
}

// admitRepayment keeps a mistyped amount from being paid out. The commit replaces the book's version, so no other adjustment intervenes.
func admitRepayment(in request, p *plan, book *books.Draft) error {
	debt := max(0, -book.Balances(accounting.Merchant)[p.Currency])
	switch repaid := -book.Balances(accounting.Bank)[p.Currency]; {
	case in.Type != typeRepayment || in.Case != "":
	case in.Amount < -repaid:
		return problem.Refused("adjustment_exceeds_payment", "amount", "the merchant has repaid %d, in minor units of %s, and no more can be undone", repaid, p.Currency)
	case in.Amount > debt:
		return problem.Refused("adjustment_exceeds_payment", "amount", "the merchant owes %d, in minor units of %s; more needs the case of a bank statement that lists it", debt, p.Currency)
	}
	return nil
}
