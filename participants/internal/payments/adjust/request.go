package adjust

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/trail"
)

// The types of adjustment.
const (
	typeChargeback = "chargeback"
	typeCorrection = "correction"
)

// request is the body of POST /adjustments. A repeat must be equal, apart from its reason.
type request struct {
	Number string `json:"adjustment_no"`
	Type   string `json:"type"`
	// At most one of these is adjusted. With none, it is the case's payment, or else the platform.
	Payment  string `json:"payment,omitempty"`
	Merchant string `json:"merchant,omitempty"`
	Buyer    string `json:"buyer,omitempty"`

	Channel  string `json:"channel,omitempty"`
	Case     string `json:"case,omitempty"`
	Amount   int64  `json:"amount"`
	Currency string `json:"currency,omitempty"`
	Fee      int64  `json:"fee,omitempty"`
	Reason   string `json:"reason"`
}

func (in *request) normalize() error {
	in.Type = cmp.Or(in.Type, typeCorrection)
	if err := cmp.Or(problem.CheckText("adjustment_no", in.Number, 1, 64), trail.RequireReason(in.Reason), checkRange("amount", in.Amount), checkRange("fee", in.Fee)); err != nil {
		return err
	}
	switch targets := slices.DeleteFunc([]string{in.Payment, in.Merchant, in.Buyer}, func(name string) bool { return name == "" }); {
	case in.Number != strings.TrimSpace(in.Number):
		return problem.Invalid("adjustment_no", "it must have no surrounding spaces")
	case in.Type != typeChargeback && in.Type != typeCorrection && !in.movesBank():
		return problem.Invalid("type", "it must be chargeback, correction, remittance, returned_payout, repayment or bank")
	case in.Amount == 0 && in.Fee == 0:
		return problem.Invalid("amount", "give a negative amount to debit, or a positive one to credit")
	case in.Type == typeChargeback && in.Amount >= 0:
		return problem.Invalid("amount", "a chargeback takes money back, so its amount is negative; return one that was won as a correction")
	case len(targets) > 1:
		return problem.Invalid("", "give only one of payment, merchant and buyer")
	case in.movesBank():
		return in.checkBank()
	case len(targets) == 0 && in.Case == "" && in.Channel == "":
		return problem.Invalid("", "give a payment, merchant, buyer, case or channel")
	}
	return nil
}

func checkRange(field string, amount int64) error {
	if amount < -accounting.MaxAmount || amount > accounting.MaxAmount {
		return problem.Invalid(field, "it must have at most 12 digits")
	}
	return nil
}

func (in request) repeats(earlier request) bool {
	in.Reason = earlier.Reason
	in.Merchant = settings.MerchantID(in.Merchant)
	earlier.Merchant = settings.MerchantID(earlier.Merchant)
	return in == earlier
}
