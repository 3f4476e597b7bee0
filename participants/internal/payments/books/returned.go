package books

import (
	"context"
	"fmt"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
)

// This file admits a payout that the bank has sent back. The merchant is paid that amount again, so it must come back only once.

// returnableSettlements is how many of a merchant's latest settlements are searched for the payout.
const returnableSettlements = 100

// Return is a payout that has come back. A negative Amount undoes one, or is a payout that the bank has repeated.
type Return struct {
	Amount   int64
	Currency string
	// IsListed means that a case of the bank's statement has the amount. Settlement is that line's reference, if it has no posting at all.
	IsListed   bool
	Settlement string
}

func (r Return) counterOf(amount int64) string {
	return fmt.Sprintf("returned|%s|%d", r.Currency, max(amount, -amount))
}

// ReturnPayout counts a return in its posting. The amount must be that of a payout which has not come back yet.
// Only a statement of the bank can show another amount, such as a payout less the bank's charge.
func (d *Draft) ReturnPayout(ctx context.Context, posting accounting.Counters, r Return) error {
	returned := d.ledger.account.Counters
	if r.Amount < 0 {
		if returned[r.counterOf(r.Amount)] <= 0 && !r.IsListed {
			return problem.Refused("adjustment_exceeds_payment", "amount", "no returned payout has this amount; a further debit needs the case of a bank statement that lists it")
		}
		posting[r.counterOf(r.Amount)] = -1
		return nil
	}
	if paidOut := d.Balances(accounting.Payouts)[r.Currency]; r.Amount > paidOut {
		return problem.Refused("adjustment_exceeds_payment", "amount", "the merchant was paid %d, in minor units of %s", paidOut, r.Currency)
	}
	recent, err := d.keeper.ListSettlements(ctx, d.ledger.id, "", returnableSettlements)
	if err != nil {
		return fmt.Errorf("read the merchant's settlements: %w", err)
	}
	whole, paid := r.Amount, map[int64]int64{}
	for _, st := range recent.Settlements {
		for _, p := range st.Payouts {
			if p.Currency != r.Currency || p.Amount == 0 {
				continue
			}
			paid[p.Amount]++
			if st.ID == r.Settlement {
				whole = p.Amount
			}
		}
	}
	if isUnrelated := r.IsListed && paid[whole] == 0; paid[whole] <= returned[r.counterOf(whole)] && !isUnrelated {
		return problem.Refused("adjustment_exceeds_payment", "amount",
			"no recent payout has this amount, or it has come back already; give a payout's amount, or the case of a bank statement that lists this one")
	}
	posting[r.counterOf(r.Amount)] = 1
	posting[r.counterOf(whole)] = 1
	return nil
}
