package balance

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
)

// This file sums this region's accounts for the platform's book.

// Holdings returns the sum of the buyers' balances by currency, the debts that it includes, and the number of buyers.
func (s *Service) Holdings(ctx context.Context) (balances, debts map[string]int64, buyers int, err error) {
	balances, debts = map[string]int64{}, map[string]int64{}
	err = s.scan(ctx, "kind = ?", []any{core.KindBuyer}, func(_ string, a core.Account) {
		buyers++
		if opened, has := a.Opening(), a.Available()+a.Held; opened != nil {
			balances[opened.Currency] += has
			debts[opened.Currency] += max(0, -has)
		}
	})
	return balances, debts, buyers, err
}

// Unposted sums the opening balances, deposits and withdrawals that have no author, by currency.
func (s *Service) Unposted(ctx context.Context) (sums map[string]int64, hasImports bool, _ error) {
	sums, byBuyer := map[string]int64{}, map[string]int64{}
	err := s.scan(ctx, "kind IN (?, ?)", []any{core.KindDeposit, core.KindWithdrawal}, func(_ string, a core.Account) {
		for _, t := range a.Transfers() {
			if t.Author == nil && t.To == "" {
				byBuyer[t.Buyer] += t.Amount
			}
		}
	})
	if err != nil {
		return nil, false, fmt.Errorf("sum the deposits: %w", err)
	}
	err = s.scan(ctx, "kind = ?", []any{core.KindBuyer}, func(id string, a core.Account) {
		if _, _, buyer := core.SplitID(id); a.Opening() != nil {
			opening, isImported := a.UnpostedOpening()
			sums[a.Opening().Currency] += opening + byBuyer[buyer]
			hasImports = hasImports || isImported
		}
	})
	return sums, hasImports, err
}

// EachEntry visits the payments and refunds of all orders, a page at a time.
func (s *Service) EachEntry(ctx context.Context, visit func([]core.Entry) error) error {
	const pageSize = 2000
	return s.eachDatabase(func(database *Service) (err error) {
		for after, n := "", pageSize; n == pageSize && err == nil; {
			var entries []core.Entry
			n = 0
			err = database.scan(ctx, "kind = ? AND ref > ? ORDER BY ref LIMIT ?", []any{core.KindOrder, after, pageSize}, func(id string, order core.Account) {
				_, after, _ = core.SplitID(id)
				n++
				entries = append(entries, order.Entries()...)
			})
			if err == nil {
				err = visit(entries)
			}
		}
		return err
	})
}
