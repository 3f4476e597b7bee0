package daily

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
)

// This file finds who owes the platform money at the end of a day. It does no I/O.

// Receivable is what a channel has collected and not remitted. It is negative if the channel has remitted more.
type Receivable struct {
	Channel  string `json:"channel"`
	Currency string `json:"currency"`
	Amount   int64  `json:"amount"`
	// Since is the day of the oldest payment in Amount, if remittances and refunds cover the oldest first.
	Since string `json:"since,omitempty"`
}

// Debtor is a merchant whose refunds and chargebacks exceed its income.
type Debtor struct {
	Merchant string `json:"merchant"`
	Currency string `json:"currency"`
	Debt     int64  `json:"debt"`
}

// party is a channel or merchant in one currency.
type party struct{ name, currency string }

func (p party) compare(other party) int {
	return cmp.Or(cmp.Compare(p.name, other.name), cmp.Compare(p.currency, other.currency))
}

type positions struct {
	zone                *settings.Settings
	channels, merchants map[party]int64
	// collected has each channel's receipts by day.
	collected map[party]map[string]int64
}

func newPositions(zone *settings.Settings) *positions {
	return &positions{zone: zone, channels: map[party]int64{}, merchants: map[party]int64{}, collected: map[party]map[string]int64{}}
}

func (p *positions) add(e accounting.Entry) {
	for _, l := range e.Legs {
		if l.Account == accounting.Merchant {
			p.merchants[party{e.Merchant, l.Currency}] += l.Amount
		}
		name, isChannel := strings.CutPrefix(l.Account, "channel:")
		if !isChannel {
			continue
		}
		channel := party{name, l.Currency}
		p.channels[channel] -= l.Amount
		if p.collected[channel] == nil {
			p.collected[channel] = map[string]int64{}
		}
		p.collected[channel][p.zone.Day(time.UnixMilli(e.ReportedMS()))] += max(0, -l.Amount)
	}
}

func (p *positions) receivables() []Receivable {
	all := []Receivable{}
	for _, channel := range slices.SortedFunc(maps.Keys(p.channels), party.compare) {
		r := Receivable{Channel: channel.name, Currency: channel.currency, Amount: p.channels[channel]}
		uncovered := r.Amount
		for _, day := range slices.Backward(slices.Sorted(maps.Keys(p.collected[channel]))) {
			if uncovered > 0 {
				r.Since = day
			}
			uncovered -= p.collected[channel][day]
		}
		if r.Amount != 0 {
			all = append(all, r)
		}
	}
	return all
}

// debtors merges a merchant's two ids. A payment has its own, and a settlement has the alias.
func (p *positions) debtors() []Debtor {
	balances, names := map[party]int64{}, map[string]string{}
	for merchant, n := range p.merchants {
		id := settings.MerchantID(merchant.name)
		balances[party{id, merchant.currency}] += n
		if id != merchant.name {
			names[id] = merchant.name
		}
	}
	all := []Debtor{}
	for _, merchant := range slices.SortedFunc(maps.Keys(balances), party.compare) {
		if balances[merchant] < 0 {
			all = append(all, Debtor{cmp.Or(names[merchant.name], merchant.name), merchant.currency, -balances[merchant]})
		}
	}
	return all
}
