package daily

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
)

// This file adds up postings. It does no I/O.

// Amounts are the two sides of the platform's equation in one currency.
type Amounts struct {
	// Money that has come in is positive, and money that has gone out is negative. Money is their sum.
	Channels       int64 `json:"channels"`
	Bank           int64 `json:"bank"`
	Payouts        int64 `json:"payouts"`
	Exchange       int64 `json:"exchange"`
	BroughtForward int64 `json:"brought_forward"`
	Money          int64 `json:"money"`
	// These say whose money it is. Difference is Money less their sum, and must be 0.
	Buyers      int64 `json:"buyers"`
	Merchants   int64 `json:"merchants"`
	Fees        int64 `json:"fees"`
	Adjustments int64 `json:"adjustments"`
	Difference  int64 `json:"difference"`
}

var amountColumns = []string{"channels", "bank", "payouts", "exchange", "brought_forward", "money", "buyers", "merchants", "fees", "adjustments", "difference"}

// Cells returns the amounts as decimals, in the order of amountColumns.
func (a Amounts) Cells(currency string) (cells []string) {
	for _, n := range []int64{a.Channels, a.Bank, a.Payouts, a.Exchange, a.BroughtForward, a.Money, a.Buyers, a.Merchants, a.Fees, a.Adjustments, a.Difference} {
		cells = append(cells, channelfile.Decimal(n, currency))
	}
	return cells
}

// add leaves a leg of an unknown account out, so that it shows as a difference.
func (a *Amounts) add(l accounting.Leg) {
	switch account, _, _ := strings.Cut(l.Account, ":"); account {
	case "channel":
		a.Channels -= l.Amount
	case accounting.Bank:
		a.Bank -= l.Amount
	case accounting.Payouts:
		a.Payouts -= l.Amount
	case accounting.Exchange:
		a.Exchange -= l.Amount
	case accounting.Opening:
		a.BroughtForward -= l.Amount
	case accounting.Buyers:
		a.Buyers += l.Amount
	case accounting.Merchant:
		a.Merchants += l.Amount
	case accounting.Fees:
		a.Fees += l.Amount
	case accounting.Adjustments:
		a.Adjustments += l.Amount
	}
	a.Money = a.Channels + a.Bank + a.Payouts + a.Exchange + a.BroughtForward
	a.Difference = a.Money - a.Buyers - a.Merchants - a.Fees - a.Adjustments
}

// Movement sums a day's entries of one type and channel.
type Movement struct {
	Type    string `json:"type"`
	Channel string `json:"channel,omitempty"`
	Count   int64  `json:"count"`
	Amounts
}

// Sheet is a day in one currency.
type Sheet struct {
	Currency  string      `json:"currency"`
	Opening   Amounts     `json:"opening"`
	Movements []*Movement `json:"movements"`
	Closing   Amounts     `json:"closing"`
}

// span is a business day.
type span struct{ fromMS, beforeMS int64 }

func (s span) has(ms int64) bool { return s.fromMS <= ms && ms < s.beforeMS }

// sheets are by currency.
type sheets map[string]*Sheet

func (all sheets) of(currency string) *Sheet {
	if all[currency] == nil {
		all[currency] = &Sheet{Currency: currency, Movements: []*Movement{}}
	}
	return all[currency]
}

func (all sheets) add(day span, e accounting.Entry) {
	if e.ReportedMS() >= day.beforeMS {
		return
	}
	for i, l := range e.Legs {
		sheet := all.of(l.Currency)
		sheet.Closing.add(l)
		if !day.has(e.ReportedMS()) {
			sheet.Opening.add(l)
			continue
		}
		m := sheet.movement(e.Type, e.Channel())
		m.add(l)
		if !slices.ContainsFunc(e.Legs[:i], func(earlier accounting.Leg) bool { return earlier.Currency == l.Currency }) {
			m.Count++
		}
	}
}

func (s *Sheet) movement(kind, channel string) *Movement {
	i, found := slices.BinarySearchFunc(s.Movements, kind, func(m *Movement, kind string) int {
		return cmp.Or(cmp.Compare(m.Type, kind), cmp.Compare(m.Channel, channel))
	})
	if !found {
		s.Movements = slices.Insert(s.Movements, i, &Movement{Type: kind, Channel: channel})
	}
	return s.Movements[i]
}
