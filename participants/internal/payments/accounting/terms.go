// Package accounting computes fees, conversions, ledger legs and settlements. It does no I/O.
package accounting

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/bojanz/currency"
)

// MaxAmount is the largest amount in minor units. An ISO 8583 amount has 12 digits.
const MaxAmount = 999_999_999_999

// CheckCurrency accepts the current ISO 4217 currencies that have a minor unit.
func CheckCurrency(code string) error {
	if code == "" || !currency.IsValid(code) {
		return fmt.Errorf("%.20q is not a current ISO 4217 currency in capital letters, such as CNY or USD", code)
	}
	return nil
}

// Price is a share of an amount plus a fixed part, which is in minor units by currency.
type Price struct {
	BasisPoints int64            `json:"basis_points"`
	Fixed       map[string]int64 `json:"fixed,omitempty"`
}

// Check validates a price that is charged in the given currencies.
func (p Price) Check(currencies ...string) error {
	if p.BasisPoints < 0 || p.BasisPoints > 10_000 {
		return fmt.Errorf("basis_points must be 0 to 10000, not %d", p.BasisPoints)
	}
	for code, n := range p.Fixed {
		if !slices.Contains(currencies, code) {
			return fmt.Errorf("fixed.%.20s would never apply: the price is computed in %s", code, strings.Join(currencies, " or "))
		}
		if n < 0 || n > MaxAmount {
			return fmt.Errorf("fixed.%s must be 0 to %d minor units", code, int64(MaxAmount))
		}
	}
	return nil
}

// Of returns the price of an amount, rounded half up.
func (p Price) Of(amount int64, code string) int64 {
	return amount/10_000*p.BasisPoints + (amount%10_000*p.BasisPoints+5_000)/10_000 + p.Fixed[code]
}

// Rates maps a pair such as USD/CNY to the price of one USD in CNY, as decimal text.
type Rates map[string]string

var ratePattern = regexp.MustCompile(`^[0-9]{1,9}(\.[0-9]{1,12})?$`)

// Check validates the rates.
func (r Rates) Check() error {
	for pair, rate := range r {
		from, to, _ := strings.Cut(pair, "/")
		if CheckCurrency(from) != nil || CheckCurrency(to) != nil || from == to {
			return fmt.Errorf("%.20q must be two different ISO 4217 currencies, such as USD/CNY", pair)
		}
		if !ratePattern.MatchString(rate) || strings.Trim(rate, "0.") == "" {
			return fmt.Errorf("the rate of %s must be a positive decimal with at most 12 places, such as \"7.1250\", not %.30q", pair, rate)
		}
	}
	return nil
}

// Terms are what the merchant receives for a payment. They are fixed when the payment is created.
type Terms struct {
	Currency string `json:"currency"`
	Rate     string `json:"rate"`
	Gross    int64  `json:"gross"`
	Fee      int64  `json:"fee"`
}

// Quote converts an amount into the settlement currency and computes the fee, which never exceeds the result.
func Quote(amount int64, from, to string, rates Rates, fee Price) (t Terms, err error) {
	if t = (Terms{Currency: to, Rate: "1"}); from != to {
		if t.Rate = rates[from+"/"+to]; t.Rate == "" {
			return t, fmt.Errorf("the settings have no rate for %s/%s", from, to)
		}
	}
	if t.Gross, err = t.convert(amount, from); err != nil || t.Gross < 1 || t.Gross > MaxAmount {
		return t, fmt.Errorf("at a rate of %s, the amount is not between 1 and %d minor units of %s", t.Rate, int64(MaxAmount), to)
	}
	t.Fee = min(fee.Of(t.Gross, to), t.Gross)
	return t, nil
}

// AtPar returns the terms of an amount that is settled in its own currency.
func AtPar(amount int64, code string, fee Price) Terms {
	return Terms{Currency: code, Rate: "1", Gross: amount, Fee: min(fee.Of(amount, code), amount)}
}

// convert rounds half up to the settlement currency's minor unit.
func (t Terms) convert(amount int64, from string) (int64, error) {
	if from == t.Currency {
		return amount, nil
	}
	a, err := currency.NewAmountFromInt64(amount, from)
	if err != nil {
		return 0, err
	}
	if a, err = a.Convert(t.Currency, t.Rate); err != nil {
		return 0, err
	}
	return a.Round().Int64()
}
