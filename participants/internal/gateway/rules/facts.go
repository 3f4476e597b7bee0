package rules

import (
	"slices"
	"time"
)

// Facts are the inputs of the rules.
type Facts struct {
	Merchant, Method, Currency, Payer, Card, Country, IP string
	Amount                                               int64
	Score                                                float64
	Now                                                  time.Time
	// PayerHistory and CardHistory include this payment.
	PayerHistory, CardHistory History
}

var windows = map[string]time.Duration{"1m": time.Minute, "1h": time.Hour, "24h": 24 * time.Hour}

func (f Facts) variables() map[string]any {
	v := map[string]any{
		"merchant": f.Merchant, "method": f.Method, "currency": f.Currency, "amount": f.Amount, "score": f.Score,
		"payer": f.Payer, "card": f.Card, "country": f.Country, "client_ip": f.IP,
	}
	for subject, history := range map[string]History{"payer": f.PayerHistory, "card": f.CardHistory} {
		for name, window := range windows {
			v[subject+"_count_"+name], v[subject+"_amount_"+name] = history.since(f.Now.Add(-window), f.Currency)
		}
	}
	return v
}

// History has the payments that one payer or card has requested in the last 24 hours, oldest first.
type History []Use

// Use is one payment, or several merged ones.
type Use struct {
	AtMS     int64  `json:"at"`
	Currency string `json:"currency"`
	Count    int64  `json:"count"`
	Amount   int64  `json:"amount"`
	// ID lets a repeat of the payment find its entry.
	ID string `json:"id,omitempty"`
}

// maxUses bounds a stored history.
const maxUses = 50

// With adds a payment. A full history merges its oldest entry into a later one, so totals can be too high but never too low.
func (h History) With(now time.Time, amount int64, currency string) History {
	h = slices.DeleteFunc(slices.Clone(h), func(u Use) bool { return u.AtMS < now.Add(-windows["24h"]).UnixMilli() })
	for i := 0; len(h) >= maxUses && i < len(h); i++ {
		if later := slices.IndexFunc(h[i+1:], func(u Use) bool { return u.Currency == h[i].Currency }); later >= 0 {
			into := &h[i+1+later]
			into.Count, into.Amount = into.Count+h[i].Count, into.Amount+h[i].Amount
			h = slices.Delete(h, i, i+1)
		}
	}
	return append(h, Use{AtMS: now.UnixMilli(), Currency: currency, Count: 1, Amount: amount})
}

// since counts payments in all currencies and sums those in one.
func (h History) since(start time.Time, currency string) (count, amount int64) {
	for _, u := range h {
		if u.AtMS >= start.UnixMilli() {
			if count += u.Count; u.Currency == currency {
				amount += u.Amount
			}
		}
	}
	return count, amount
}
