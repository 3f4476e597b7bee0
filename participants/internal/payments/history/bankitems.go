package history

import (
	"fmt"
	"maps"
	"slices"
)

// This file explains the difference between the books and the bank's balance.

// BankItem is a part of the bank's balance that the books lack, or the reverse. Amount leads from the books to the bank.
type BankItem struct {
	Day       string `json:"day,omitempty"`
	Text      string `json:"text"`
	Reference string `json:"reference,omitempty"`
	Amount    int64  `json:"amount"`
	Currency  string `json:"currency"`
}

// BankPosition is what the bank's statements say at the end of a day.
type BankPosition struct {
	// Balances are the sums of all lines so far, by currency.
	Balances map[string]int64
	Items    []BankItem
}

// maxBankItems keeps them within a day's document.
const maxBankItems = 100

// BankItems lists the lines and postings between two days that have no counterpart by the last. It sums the optional ones by currency.
func BankItems(lines, postings []Transfer, firstDay, lastDay string) (items []BankItem) {
	isLater := func(t Transfer) bool { return t.Day > lastDay }
	unposted, unlisted := MatchBank(slices.DeleteFunc(slices.Clone(lines), isLater), slices.DeleteFunc(slices.Clone(postings), isLater))
	optional := map[string]int64{}
	add := func(t Transfer, text string, amount int64) {
		switch {
		case t.Day < firstDay:
		case t.IsOptional:
			optional[t.Currency] += amount
		case len(items) < maxBankItems:
			items = append(items, BankItem{t.Day, text, fmt.Sprintf("%.100s", t.Reference), amount, t.Currency})
		}
	}
	for _, t := range unposted {
		add(t, "in the bank's statement only", t.Amount)
	}
	for _, t := range unlisted {
		add(t, "in the books only", -t.Amount)
	}
	for _, currency := range slices.Sorted(maps.Keys(optional)) {
		items = append(items, BankItem{Text: "buyers' deposits, withdrawals and opening balances without a line", Amount: optional[currency], Currency: currency})
	}
	return items
}
