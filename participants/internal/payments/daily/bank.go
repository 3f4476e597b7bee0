package daily

import (
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
)

// BankBalance leads from the books to the bank's balance at the end of a day, in one currency.
type BankBalance struct {
	Currency string `json:"currency"`
	// Books is the sum of the columns bank and payouts. Balance is that plus the Items, and the sum of the statements' lines.
	Books   int64              `json:"books"`
	Items   []history.BankItem `json:"items"`
	Balance int64              `json:"balance"`
}

func bankBalances(sheets []*Sheet, position *history.BankPosition) (all []BankBalance) {
	byCurrency := map[string]*BankBalance{}
	of := func(currency string) *BankBalance {
		if byCurrency[currency] == nil {
			byCurrency[currency] = &BankBalance{Currency: currency, Items: []history.BankItem{}}
		}
		return byCurrency[currency]
	}
	for _, sheet := range sheets {
		of(sheet.Currency).Books = sheet.Closing.Bank + sheet.Closing.Payouts
	}
	for currency, balance := range position.Balances {
		of(currency).Balance = balance
	}
	for _, item := range position.Items {
		b := of(item.Currency)
		b.Items = append(b.Items, item)
	}
	for _, currency := range slices.Sorted(maps.Keys(byCurrency)) {
		b := byCurrency[currency]
		rest := b.Balance - b.Books
		for _, item := range b.Items {
			rest -= item.Amount
		}
		if rest != 0 {
			b.Items = append(b.Items, history.BankItem{Text: "earlier and further differences", Amount: rest, Currency: currency})
		}
		all = append(all, *b)
	}
	return all
}
