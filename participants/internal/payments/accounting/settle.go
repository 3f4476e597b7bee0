package accounting

import (
	"maps"
	"slices"
	"strings"
)

// Line sums a cycle's payments and refunds of one channel and currency.
type Line struct {
	Channel  string `json:"channel"`
	Currency string `json:"currency"`
	Payments int64  `json:"payments"`
	Refunds  int64  `json:"refunds"`
	// Amount and RefundAmount are in Currency.
	Amount       int64 `json:"amount"`
	RefundAmount int64 `json:"refund_amount"`
	// The other amounts are in SettlementCurrency.
	SettlementCurrency string `json:"settlement_currency"`
	Gross              int64  `json:"gross"`
	Fees               int64  `json:"fees"`
	Refunded           int64  `json:"refunded"`
	Net                int64  `json:"net"`
}

// Payout is a cycle's result in one currency. A negative total pays nothing and is carried into the next cycle.
type Payout struct {
	Currency   string `json:"currency"`
	CarriedIn  int64  `json:"carried_in"`
	Net        int64  `json:"net"`
	Amount     int64  `json:"amount"`
	CarriedOut int64  `json:"carried_out"`
	// Held means that a payout hold has carried a positive total too.
	Held bool `json:"held,omitempty"`
	// Withheld is the part of CarriedOut that waits for open cases, or that later refunds need under a refund limit.
	Withheld int64 `json:"withheld,omitempty"`
}

// Statement is a merchant's settlement of one cycle.
type Statement struct {
	Lines   []Line   `json:"lines"`
	Payouts []Payout `json:"payouts"`
	Legs    []Leg    `json:"legs"`
}

// Limits say what a settlement must not pay.
type Limits struct {
	IsHeld bool
	// Withheld waits for open cases. It is by currency.
	Withheld Counters
	// Most is nil unless the merchant has a refund limit.
	Most func(currency string) int64
}

// Settle closes the book's open postings up to and including a day. It returns the statement and the change to the book.
// The change subtracts only what it has seen, so a concurrent posting stays open for the next cycle.
func Settle(book Counters, lastDay string, limits Limits) (Statement, Counters) {
	st, change := Statement{Lines: []Line{}, Payouts: []Payout{}, Legs: []Leg{}}, Counters{}
	columns, nets := map[string]map[string]int64{}, map[string]int64{}
	for name, n := range book {
		switch parts := strings.Split(name, "|"); {
		case parts[0] == "carry":
			nets[parts[1]] = 0
		case parts[0] == "unbooked" && parts[1] < lastDay: // Only today's are ever used.
			change[name] = -n
		case parts[0] == "open" && parts[1] <= lastDay:
			line := key(parts[2:5]...)
			if columns[line] == nil {
				columns[line] = map[string]int64{}
			}
			columns[line][parts[5]] += n
			change[name] = -n
		}
	}
	for _, name := range slices.Sorted(maps.Keys(columns)) {
		parts, c := strings.Split(name, "|"), columns[name]
		line := Line{
			Channel: parts[0], Currency: parts[1], SettlementCurrency: parts[2], Payments: c["payments"], Refunds: c["refunds"], Amount: c["amount"],
			RefundAmount: c["refund_amount"], Gross: c["gross"], Fees: c["fees"], Refunded: c["refunded"], Net: c["gross"] - c["fees"] - c["refunded"],
		}
		st.Lines = append(st.Lines, line)
		nets[line.SettlementCurrency] += line.Net
	}
	for _, code := range slices.Sorted(maps.Keys(nets)) {
		p := Payout{Currency: code, CarriedIn: book[key("carry", code)], Net: nets[code]}
		p.Amount, p.CarriedOut = max(p.CarriedIn+p.Net, 0), min(p.CarriedIn+p.Net, 0)
		if limits.IsHeld && p.Amount > 0 {
			p.Held = true
			p.CarriedOut = p.Amount
			p.Amount = 0
		}
		payable := p.Amount - max(0, limits.Withheld[code])
		if limits.Most != nil {
			payable = min(payable, limits.Most(code))
		}
		p.Withheld = p.Amount - max(0, payable)
		p.Amount -= p.Withheld
		p.CarriedOut += p.Withheld
		st.Payouts, change[key("carry", code)] = append(st.Payouts, p), p.CarriedOut-p.CarriedIn
		if p.Amount > 0 {
			st.Legs = append(st.Legs, Leg{Merchant, code, -p.Amount}, Leg{Payouts, code, p.Amount})
		}
	}
	change.Post(st.Legs)
	return st, change
}

// IsChannel reports whether the line has a channel's payments and refunds.
func (l Line) IsChannel() bool { return l.Channel != Balance && l.Channel != Adjustments }

// ChannelDay is a business day at one channel.
type ChannelDay struct{ Channel, Day string }

// OpenAtChannels counts the unsettled channel payments and refunds up to and including a day.
func (c Counters) OpenAtChannels(lastDay string) map[ChannelDay]int64 {
	counts := map[ChannelDay]int64{}
	for name, n := range c {
		parts := strings.Split(name, "|")
		if parts[0] == "open" && parts[1] <= lastDay && parts[2] != Balance && (parts[5] == "payments" || parts[5] == "refunds") {
			counts[ChannelDay{parts[2], parts[1]}] += n
		}
	}
	return counts
}
