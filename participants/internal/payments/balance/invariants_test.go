package balance

import (
	"testing"

	"github.com/lockstep-tx/lockstep/participants/branch"
)

func TestInvariantsCountPostedAndPendingMoneyOnEverySide(t *testing.T) {
	f := newFixture(t)
	f.send(pay, order("1", "ann", 100))
	f.send(refunds("1"), refundBody("r", 30))
	f.onPayments(stall, 100)
	f.send(pay, order("2", "bob", 7), noWait)
	got, err := f.service.invariants(t.Context(), func(string) bool { return true })
	must(t, err)
	for name, want := range map[string]branch.Total{"payments": {Posted: 100, Pending: 7}, "refunds": {Posted: 30}} {
		for _, side := range []string{"orders", "buyers", "merchants"} {
			if total := got.Equations[name][side]; total != want {
				t.Errorf("%s of %s: %+v, want %+v", name, side, total, want)
			}
		}
	}
}
