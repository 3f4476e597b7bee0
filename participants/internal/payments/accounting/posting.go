package accounting

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

// The ledger accounts. Each merchant has its own book, with one more account for each channel.
const (
	Merchant    = "merchant" // owed to the merchant
	Fees        = "fees"
	Exchange    = "exchange"
	Payouts     = "payouts"
	Buyers      = "buyers"      // owed to buyers; only the sum of all books is meaningful
	Bank        = "bank"        // deposits and withdrawals
	Opening     = "opening"     // what buyers had before deposits were posted
	Adjustments = "adjustments" // what the platform has gained or lost by adjustments; also their line in a statement
)

// The platform has a book for the postings of no merchant. No merchant can have its id or its name.
const (
	PlatformID   = "_platform"
	PlatformName = " platform"
)

// Balance names the payments from buyers' balances in a statement.
const Balance = "balance"

// Leg is one side of a posting. A positive amount is a credit. A posting's legs sum to zero in each currency.
type Leg struct {
	Account  string `json:"account"`
	Currency string `json:"currency"`
	Amount   int64  `json:"amount"`
}

// Counters are a merchant's book, or a change to it. Their names are part of the stored format:
//
//	balance|ACCOUNT|CURRENCY
//	open|DAY|CHANNEL|CURRENCY|SETTLEMENT CURRENCY|COLUMN   not settled yet
//	carry|CURRENCY                                         what earlier cycles have not paid, or a debt
//	withheld|DAY|CURRENCY                                  what open cases would take from that day's payments
type Counters map[string]int64

func key(parts ...string) string { return strings.Join(parts, "|") }

// Post adds legs to the balances.
func (c Counters) Post(legs []Leg) {
	for _, l := range legs {
		c[key("balance", l.Account, l.Currency)] += l.Amount
	}
}

// Balances returns the non-zero balances by account and currency.
func (c Counters) Balances() map[string]map[string]int64 {
	all := map[string]map[string]int64{}
	for name, n := range c {
		if parts := strings.Split(name, "|"); parts[0] == "balance" && n != 0 {
			if all[parts[1]] == nil {
				all[parts[1]] = map[string]int64{}
			}
			all[parts[1]][parts[2]] = n
		}
	}
	return all
}

// Sale is a payment that a channel has collected. Without a Channel it was paid from a buyer's balance.
type Sale struct {
	Channel, Currency string
	Amount            int64
	Terms             Terms
	// TopUp credits a buyer instead of the merchant, so it is not settled.
	TopUp bool
}

// Paid returns the posting of the payment on a business day.
func (s Sale) Paid(day string) ([]Leg, Counters) {
	legs := s.legs(s.Amount, s.Terms.Gross, s.Terms.Fee)
	return legs, s.counters(day, legs, map[string]int64{"payments": 1, "amount": s.Amount, "gross": s.Terms.Gross, "fees": s.Terms.Fee})
}

// Refunded returns the posting of a refund at the payment's rate. The fee is kept.
// It converts running totals, so that partial refunds add up to exactly the payment's gross.
func (s Sale) Refunded(day string, earlier, amount int64) ([]Leg, Counters, error) {
	before, err := s.Terms.convert(earlier, s.Currency)
	if err != nil {
		return nil, nil, err
	}
	after, err := s.Terms.convert(earlier+amount, s.Currency)
	if err != nil {
		return nil, nil, err
	}
	legs := s.legs(-amount, before-after, 0)
	return legs, s.counters(day, legs, map[string]int64{"refunds": 1, "refund_amount": amount, "refunded": after - before}), nil
}

func (s Sale) legs(amount, gross, fee int64) []Leg {
	legs := []Leg{{"channel:" + s.Channel, s.Currency, -amount}}
	switch {
	case s.TopUp:
		return append(legs, Leg{Buyers, s.Currency, amount})
	case s.Channel == "":
		legs[0].Account = Buyers
	}
	if s.Currency != s.Terms.Currency {
		legs = append(legs, Leg{Exchange, s.Currency, amount}, Leg{Exchange, s.Terms.Currency, -gross})
	}
	legs = append(legs, Leg{Merchant, s.Terms.Currency, gross - fee})
	if fee != 0 {
		legs = append(legs, Leg{Fees, s.Terms.Currency, fee})
	}
	return legs
}

func (s Sale) counters(day string, legs []Leg, columns map[string]int64) Counters {
	c := Counters{}
	c.Post(legs)
	if s.TopUp {
		return c
	}
	for column, n := range columns {
		c[key("open", day, cmp.Or(s.Channel, Balance), s.Currency, s.Terms.Currency, column)] = n
	}
	return c
}

// FeeReturned returns the posting that gives the payment's fee back.
func (s Sale) FeeReturned(day string) Counters {
	return s.counters(day, s.legs(0, 0, -s.Terms.Fee), map[string]int64{"fees": -s.Terms.Fee})
}

// Add adds a multiple of another change.
func (c Counters) Add(other Counters, times int64) {
	for name, n := range other {
		c[name] += n * times
	}
}

// Legs returns one leg for each balance.
func (c Counters) Legs() (legs []Leg) {
	for _, name := range slices.Sorted(maps.Keys(c)) {
		if parts := strings.Split(name, "|"); parts[0] == "balance" && c[name] != 0 {
			legs = append(legs, Leg{parts[1], parts[2], c[name]})
		}
	}
	return legs
}
