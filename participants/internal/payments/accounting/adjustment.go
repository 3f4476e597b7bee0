package accounting

import (
	"cmp"
	"fmt"
)

// Adjustment moves an amount to an account. It comes from a channel, or else from the platform.
type Adjustment struct {
	// Account is Merchant, Buyers or Adjustments.
	Account, Channel, Currency string
	// Source, unless empty, is the account that the amount comes from instead: Bank or Payouts. Account may then be a channel's.
	Source string
	// Amount is negative for a debit. Fee is in the currency of Terms, and negative if it is returned.
	Amount, Fee int64
	// Terms convert the amount. Returned is what a payment's refunds and adjustments have returned so far, for the running total.
	Terms    Terms
	Returned int64
}

// Posting returns the change to the book on a business day, and what that adds to the merchant's statement.
func (a Adjustment) Posting(day string) (Counters, Line, error) {
	before, beforeErr := a.Terms.convert(a.Returned, a.Currency)
	after, afterErr := a.Terms.convert(a.Returned-a.Amount, a.Currency)
	if err := cmp.Or(beforeErr, afterErr); err != nil {
		return nil, Line{}, fmt.Errorf("convert the adjustment: %w", err)
	}
	gross, settled, source := before-after, a.Terms.Currency, Adjustments
	if a.Channel != "" {
		source = "channel:" + a.Channel
	}
	source = cmp.Or(a.Source, source)
	c := Counters{}
	c.Post([]Leg{
		{source, a.Currency, -a.Amount}, {Exchange, a.Currency, a.Amount},
		{Exchange, settled, -gross}, {a.Account, settled, gross - a.Fee}, {Fees, settled, a.Fee},
	})
	if a.Account != Merchant {
		return c, Line{}, nil
	}
	for column, n := range map[string]int64{"amount": a.Amount, "gross": gross, "fees": a.Fee} {
		c[key("open", day, Adjustments, a.Currency, settled, column)] = n
	}
	return c, Line{Channel: Adjustments, Currency: a.Currency, Amount: a.Amount, SettlementCurrency: settled, Gross: gross, Fees: a.Fee, Net: gross - a.Fee}, nil
}
