package workload

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/lockstep-tx/lockstep/chaos/proc"
)

// lastUnits is the balance for which two tries compete. It is as small as the load's payments, so no spending limit refuses it.
const lastUnits = 5

// Compete lets two transactions try to take all that a new account has: its balance, and what each exclusive branch takes.
// The load's accounts are too rich for that. It describes each second try that was not refused, and cancels all tries.
func Compete(ctx context.Context, d *proc.Deployment, m *proc.Member) (violations []string, _ error) {
	account := d.SpareID("scarce", 0)
	var legs []leg
	if m.HasBalance() {
		legs = append(legs, moneyLeg(d, m, "pay", account, lastUnits+m.Overdraft))
	}
	for i, l := range extraLegs(d, m, account, lastUnits, 1) {
		if m.Branches[i].Exclusive {
			legs = append(legs, l)
		}
	}
	if len(legs) == 0 {
		return nil, nil
	}
	if err := d.OpenAt(ctx, m, account, lastUnits); err != nil {
		return nil, err
	}
	h := &holder{lane: lane{Load: &Load{d: d}}, member: m}
	for _, l := range legs {
		var second int
		var secondBody string
		var secondErr error
		first, firstBody, err := h.tryAndCancel(ctx, l, func() { second, secondBody, secondErr = h.tryAndCancel(ctx, l, nil) })
		switch err := errors.Join(err, secondErr); {
		case err != nil:
			return nil, fmt.Errorf("let two tries of %s compete: %w", l.name, err)
		case first != http.StatusOK && l.name != "pay":
			return nil, fmt.Errorf("branch %s is exclusive, so a new account must accept its first try, but that was answered %d %s", l.name, first, firstBody)
		case first != http.StatusOK && m.Overdraft > 0:
			return nil, fmt.Errorf("the key overdraft is %d, but a try that uses all of it was answered %d %s", m.Overdraft, first, firstBody)
		case first == http.StatusOK && second == http.StatusOK:
			violations = append(violations, fmt.Sprintf("account %s, %s: while one try of %s held it, a second try was answered 200 %s", account, scarceField(m, l), l.payload, secondBody))
		}
	}
	return violations, nil
}

func scarceField(m *proc.Member, l leg) string {
	if l.name != "pay" {
		return "exclusive branch " + l.name
	}
	return fmt.Sprintf("field %s, which was %d", cmp.Or(m.Replicated, &proc.AccountTable{Available: "balance"}).Available, lastUnits)
}
