package balance

import (
	"encoding/json"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/branch"
)

func TestAPaymentInFlightIsNoConfirmedFault(t *testing.T) {
	home, replica := newFixture(t), newFixture(t)
	// payWithoutDebit replicates all of a payment except the buyer's debit, which it returns.
	payWithoutDebit := func(orderNo string) client.Tx {
		before := len(home.commits)
		home.want(pay, order(orderNo, "ann", 100), 200, "")
		debit, rest := home.commits[before], home.commits[before]
		debit.Branches, rest.Branches = debit.Branches[1:2], append(rest.Branches[:1:1], rest.Branches[2:]...)
		must(t, replica.call(rest, branch.OpApply))
		return debit
	}
	want := func(when string, faults, unconfirmed int, settled bool) {
		t.Helper()
		var r report
		must(t, json.Unmarshal([]byte(replica.want("GET /state", "", 200, "")), &r))
		if len(r.Faults) != faults || len(r.Unconfirmed) != unconfirmed || r.Settled != settled {
			t.Errorf("%s: faults %q, unconfirmed %q, settled %t", when, r.Faults, r.Unconfirmed, r.Settled)
		}
	}
	debit := payWithoutDebit("1")
	want("at rest", 2, 0, true)
	replica.service.pause = func() {
		must(t, replica.call(debit, branch.OpApply))
		debit = payWithoutDebit("2")
	}
	want("while payments flow", 2, 2, false)
	replica.service.pause = func() { must(t, replica.call(debit, branch.OpApply)) }
	want("after the last payment", 0, 0, true)
}
