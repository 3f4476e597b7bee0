package daily

import (
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
)

// BankBalance leads from the books to the bank's balance at the end of a day, in one currency.
type BankBalance struct {
	Currency string `json:"currency"`
	// Books is the sum of the columns bank and payouts. Balance is that plus the Items.
	Books   int64              `json:"books"`
	Items   []history.BankItem `json:"items"`
	Balance int64              `json:"balance"`
}

func bankBalances(sheets []*Sheet, items []history.BankItem) (all []BankBalance) {
	byCurrency := map[string]*BankBalance{}
	of := func(currency string) *BankBalance {
		if byCurrency[currency] == nil {
			byCurrency[currency] = &BankBalance{Currency: currency, Items: []history.BankItem{}}
		}
		return byCurrency[currency]
	}
	for _, sheet := range sheets {
		b := of(sheet.Currency)
		b.Books = sheet.Closing.Bank + sheet.Closing.Payouts
		b.Balance = b.Books
	}
	for _, item := range items {
		b := of(item.Currency)
		b.Items = append(b.Items, item)
		b.Balance += item.Amount
	}
	for _, currency := range slices.Sorted(maps.Keys(byCurrency)) {
		all = append(all, *byCurrency[currency])
	}
	return all
}
