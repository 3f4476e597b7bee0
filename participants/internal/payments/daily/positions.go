package daily

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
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
	zone                *time.Location
	channels, merchants map[party]int64
	// collected has each channel's receipts by day.
	collected map[party]map[string]int64
	// stored has the days of startFrom.
	stored map[party][]string
}

func newPositions(zone *time.Location) *positions {
	return &positions{zone: zone, channels: map[party]int64{}, merchants: map[party]int64{}, collected: map[party]map[string]int64{}}
}

func (p *positions) addMerchant(book string, legs []accounting.Leg, times int64) {
	for _, l := range legs {
		if l.Account == accounting.Merchant {
			p.merchants[party{book, l.Currency}] += times * l.Amount
		}
	}
}

func (p *positions) addChannels(e accounting.Entry) {
	for _, l := range e.Legs {
		name, isChannel := strings.CutPrefix(l.Account, "channel:")
		switch {
		case isChannel && e.Type == "bank.remittance": // Undoing one collects nothing new.
			p.channels[party{name, l.Currency}] -= l.Amount
		case isChannel:
			p.collect(party{name, l.Currency}, time.UnixMilli(e.ReportedMS()).In(p.zone).Format(time.DateOnly), -l.Amount)
		}
	}
}

func (p *positions) collect(channel party, day string, amount int64) {
	p.channels[channel] += amount
	if p.collected[channel] == nil {
		p.collected[channel] = map[string]int64{}
	}
	p.collected[channel][day] += max(0, amount)
}

// startFrom takes the result of unremitted.
func (p *positions) startFrom(parts []Receivable) {
	p.stored = map[party][]string{}
	for _, r := range parts {
		channel := party{r.Channel, r.Currency}
		p.collect(channel, r.Since, r.Amount)
		p.stored[channel] = append(p.stored[channel], r.Since)
	}
}

// lacksDays reports whether a channel has remitted up to the stored day that includes the later ones,
// or owes an earlier day again.
func (p *positions) lacksDays() bool {
	return slices.ContainsFunc(p.receivables(), func(r Receivable) bool {
		return r.Amount > 0 && r.Since == "" || slices.Index(p.stored[party{r.Channel, r.Currency}], r.Since) == maxUnremittedDays-1
	})
}

// maxUnremittedDays is how many of a channel's oldest days are stored. The last one includes the later ones.
const maxUnremittedDays = 10

// unremitted splits what each channel owes by day, oldest first.
func (p *positions) unremitted() (all []Receivable) {
	for _, channel := range slices.SortedFunc(maps.Keys(p.channels), party.compare) {
		var parts []Receivable
		left := p.channels[channel]
		for _, day := range slices.Backward(slices.Sorted(maps.Keys(p.collected[channel]))) {
			if amount := min(left, p.collected[channel][day]); amount > 0 {
				parts = append(parts, Receivable{channel.name, channel.currency, amount, day})
				left -= amount
			}
		}
		if left != 0 {
			parts = append(parts, Receivable{Channel: channel.name, Currency: channel.currency, Amount: left})
		}
		slices.Reverse(parts)
		for i, part := range parts {
			if i < maxUnremittedDays {
				all = append(all, part)
			} else {
				all[len(all)-1].Amount += part.Amount
			}
		}
	}
	return all
}

func (p *positions) receivables() []Receivable {
	all := []Receivable{}
	for _, part := range p.unremitted() {
		if last := len(all) - 1; last >= 0 && all[last].Channel == part.Channel && all[last].Currency == part.Currency {
			all[last].Amount += part.Amount
		} else {
			all = append(all, part)
		}
	}
	return all
}

// debtors names the merchants by their books.
func (p *positions) debtors() []Debtor {
	all := []Debtor{}
	for _, merchant := range slices.SortedFunc(maps.Keys(p.merchants), party.compare) {
		if p.merchants[merchant] < 0 {
			all = append(all, Debtor{merchant.name, merchant.currency, -p.merchants[merchant]})
		}
	}
	return all
}
