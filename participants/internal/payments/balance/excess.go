package balance

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
)

// This file ends the fault of a refund or deposit that a failover has paid twice, once the excess is collected.
//
// A correction is an ordinary payment or withdrawal whose number names the faulty account. So it needs no stored format of its own,
// and the number keeps it from being made twice.

// excess is what an order has refunded, or a deposit number has credited, beyond its due.
type excess struct {
	// faults are the account's faults that collecting the amount ends.
	faults   []string
	amount   int64
	currency string
	// payee is the account id of the buyer or article that has received it.
	payee string
}

// overpaid is a faulty account whose faults depend on whether its excess is collected.
type overpaid struct {
	id     string
	faults []string
	excess excess
}

// excessFault reports a fault that ends when amount is collected from payee. One payment can cause several, so the greatest amount counts.
func (r *report) excessFault(payee string, amount int64, currency, format string, args ...any) {
	r.fault(format, args...)
	r.excess = excess{append(r.excess.faults, r.Faults[len(r.Faults)-1]), max(r.excess.amount, amount), currency, payee}
}

// standingFaults returns the account's faults that are not corrected. advice is the request that collects the rest of the excess, or "".
func (s *Service) standingFaults(ctx context.Context, o overpaid) (faults []string, advice string, _ error) {
	kind, ref, merchant := core.SplitID(o.id)
	payeeKind, _, payee := core.SplitID(o.excess.payee)
	// A refusal or a wrong amount uses up a number, so the numbers are a sequence.
	for n, left := 1, o.excess.amount; left > 0; n++ {
		number := fmt.Sprintf("excess-%s-%d", ref, n)
		id := core.Withdrawal{Account: o.excess.payee, Number: number}.LogID()
		request := fmt.Sprintf("POST /accounts/withdrawals %s", core.Encode(map[string]any{
			"kind": payeeKind, "id": payee, "withdrawal_no": number, "amount": left, "correction": true}))
		if kind == core.KindOrder {
			id = core.OrderID(merchant, number)
			request = fmt.Sprintf("POST /v1/payments %s", core.Encode(map[string]any{
				"merchant": merchant, "order_no": number, "buyer": payee, "amount": left, "currency": o.excess.currency}))
		}
		found, err := s.readLocally(ctx, []string{id})
		if err != nil {
			return nil, "", fmt.Errorf("look for the correction of %s: %w", o.id, err)
		}
		correction := found[id].State
		if len(correction.Events) == 0 {
			return o.faults, "; collect the excess with " + request, nil
		}
		left -= collectedBy(correction, payee)
	}
	return slices.DeleteFunc(o.faults, func(fault string) bool { return slices.Contains(o.excess.faults, fault) }), "", nil
}

// collectedBy returns what an order or a withdrawal number has taken from a payee, and not returned.
func collectedBy(correction core.Account, payee string) (amount int64) {
	for _, e := range correction.Events {
		if e.Withdraw != nil {
			amount += e.Withdraw.Amount
		} else if e.Pay != nil && e.Pay.Buyer == payee {
			amount += correction.Refundable(e)
		}
	}
	return amount
}
