package balance

import (
	"context"
	"fmt"
	"maps"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/firstn"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
)

// invariants reports the faults of GET /state. Orders, buyers and merchants must agree on the sums paid and refunded.
func (s *Service) invariants(ctx context.Context, isHome func(string) bool) (branch.Invariants, error) {
	payments, refunds := totals{"orders": {}, "buyers": {}, "merchants": {}}, totals{"orders": {}, "buyers": {}, "merchants": {}}
	faulty := firstn.New[string](maxFaultyAccounts)
	var excesses []overpaid
	err := s.scan(ctx, "kind <> ?", []any{core.KindKey}, func(id string, a core.Account) {
		var r report
		if r.add(id, a); isHome(id) { // A replica can get a receipt before its payment.
			r.addLost(id, a)
		}
		if r.excess.amount > 0 {
			excesses = append(excesses, overpaid{id, r.Faults, r.excess})
		} else if len(r.Faults) > 0 {
			faulty.Add(id, withoutCurrencies(strings.Join(r.Faults, "; ")))
		}
		switch kind, _, _ := core.SplitID(id); {
		case !isHome(id):
		case kind == core.KindBuyer:
			payments.add("buyers", a.Spent, a.Held)
			refunds.add("buyers", a.Received, a.Incoming)
		case kind == core.KindMerchant:
			payments.add("merchants", a.Received, a.Incoming)
			refunds.add("merchants", a.Spent, a.Held)
		case kind == core.KindOrder:
			paying, refunding := pendingAmounts(a)
			payments.add("orders", r.charged, paying)
			refunds.add("orders", r.refunded, refunding)
		}
	})
	if err != nil {
		return branch.Invariants{}, err
	}
	for _, o := range excesses {
		faults, _, err := s.standingFaults(ctx, o) // Without the advice, the text stays that of earlier releases.
		if err != nil {
			return branch.Invariants{}, err
		}
		if len(faults) > 0 {
			faulty.Add(o.id, withoutCurrencies(strings.Join(faults, "; ")))
		}
	}
	violations := maps.Collect(faulty.All())
	if n := faulty.Omitted(); n > 0 {
		violations["more accounts"] = fmt.Sprintf("%d more accounts have faults", n)
	}
	return branch.Invariants{Equations: map[string]map[string]branch.Total{"payments": payments, "refunds": refunds}, Violations: violations}, nil
}

type totals map[string]branch.Total

func (t totals) add(side string, posted, pending int64) {
	t[side] = branch.Total{Posted: t[side].Posted + posted, Pending: t[side].Pending + pending}
}

func pendingAmounts(order core.Account) (paying, refunding int64) {
	for _, e := range order.Pending {
		if e.Pay != nil {
			paying += e.Pay.Amount
		}
		if e.Refund != nil {
			refunding += e.Refund.Amount
		}
	}
	return paying, refunding
}
