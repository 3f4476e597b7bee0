package risk

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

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

// SharedHistory is a payer's encoded History at a merchant, which all payment methods share.
type SharedHistory interface {
	// Update replaces the history atomically. edit can run several times, and gets "" for a new payer.
	Update(ctx context.Context, edit func(string) (string, error)) error
}

// ReadsCardHistory reports whether a rule may need Facts.CardHistory.
func (s *Set) ReadsCardHistory() bool { return s.config.Mentions("card_count_", "card_amount_") }

// CountPayer adds a payment to the history that all methods share, and returns that history up to the payment.
// A repeat with the same id counts once. Nothing is counted while no rule reads the history.
func (s *Set) CountPayer(ctx context.Context, p Payment, id string, shared SharedHistory) (history History, _ error) {
	if !s.config.Mentions("payer_count_", "payer_amount_") {
		return nil, nil
	}
	id = id[:16]
	err := shared.Update(ctx, func(stored string) (string, error) {
		history = nil
		if err := json.Unmarshal([]byte(cmp.Or(stored, "[]")), &history); err != nil {
			return "", fmt.Errorf("decode a payer's history: %w", err)
		}
		// A late repeat counts again, because its first entry has left the shortest window.
		recent := p.At.Add(-time.Minute).UnixMilli()
		if i := slices.IndexFunc(history, func(u Use) bool { return u.ID == id && u.AtMS >= recent }); i >= 0 {
			history = history[:i+1]
			return stored, nil
		}
		history = history.With(p.At, p.Amount, p.Currency)
		history[len(history)-1].ID = id
		encoded, err := json.Marshal(history)
		return string(encoded), err
	})
	return history, err
}
