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

// ReturnPayout counts a returned payout in its posting. A negative amount undoes one, or is a payout that the bank has repeated.
// The amount must be that of a payout which has not come back yet. Only a statement of the bank can show an amount that no payout has.
func (d *Draft) ReturnPayout(ctx context.Context, posting accounting.Counters, currency string, amount int64, isListed bool) error {
	counter := fmt.Sprintf("returned|%s|%d", currency, max(amount, -amount))
	returned := d.ledger.account.Counters[counter]
	if amount < 0 {
		if returned <= 0 && !isListed {
			return problem.Refused("adjustment_exceeds_payment", "amount", "no returned payout has this amount; a further debit needs the case of a bank statement that lists it")
		}
		posting[counter] = -1
		return nil
	}
	posting[counter] = 1
	if paidOut := d.Balances(accounting.Payouts)[currency]; amount > paidOut {
		return problem.Refused("adjustment_exceeds_payment", "amount", "the merchant was paid %d, in minor units of %s", paidOut, currency)
	}
	recent, err := d.keeper.ListSettlements(ctx, d.ledger.id, "", returnableSettlements)
	if err != nil {
		return fmt.Errorf("read the merchant's settlements: %w", err)
	}
	var paid int64
	for _, st := range recent.Settlements {
		for _, p := range st.Payouts {
			if p.Currency == currency && p.Amount == amount {
				paid++
			}
		}
	}
	if isPartial := isListed && paid == 0; paid <= returned && !isPartial {
		return problem.Refused("adjustment_exceeds_payment", "amount",
			"no recent payout has this amount, or it has come back already; give a payout's amount, or the case of a bank statement that lists this one")
	}
	return nil
}
