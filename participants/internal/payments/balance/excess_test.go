package balance

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

func TestACollectedExcessIsNoFault(t *testing.T) {
	failed, survivor := newFixture(t), newFixture(t)
	for amount, f := range map[int]*fixture{70: failed, 80: survivor} {
		f.want(pay, order("1", "ann", 100), 200, "")
		f.want(pay, order(fmt.Sprint(amount), "ann", 100), 200, "") // The merchant is not overdrawn.
		f.want(refunds("1"), refundBody("twice", amount), 200, "")
		f.want("POST /accounts/deposits", fmt.Sprintf(`{"kind":"buyer","id":"bob","deposit_no":"d","amount":%d}`, amount), 204, "")
	}
	for _, tx := range failed.commits {
		must(t, survivor.call(tx, branch.OpApply))
	}
	survivor.settle()
	// advice returns the bodies of the requests that the faults ask for, by route.
	advice := func(wantFaults, wantViolations int) map[string]string {
		t.Helper()
		state, err := survivor.service.state(t.Context(), url.Values{})
		must(t, err)
		found, err := survivor.service.invariants(t.Context(), func(string) bool { return true })
		must(t, err)
		if len(state.Faults) != wantFaults || len(found.Violations) != wantViolations {
			t.Fatalf("got %q and %q, want %d faults and %d violations", state.Faults, found.Violations, wantFaults, wantViolations)
		}
		requests := map[string]string{}
		for _, fault := range state.Faults {
			if _, request, ok := strings.Cut(fault, "collect the excess with "); ok {
				route, body, _ := strings.Cut(request, " {")
				requests[route] = "{" + body
			}
		}
		return requests
	}
	const withdraw = "POST /accounts/withdrawals"
	survivor.format = core.ExtendedFormat
	for name, b := range core.ChannelBranches {
		replicated.Handle(survivor.service.accounts, name, b)
	}
	requests := advice(3, 2)
	survivor.want(withdraw, strings.Replace(requests[withdraw], `"amount":70`, `"amount":60`, 1), 204, "")
	survivor.want(pay, strings.Replace(requests[pay], `"ann"`, `"bob"`, 1), 200, "")

	requests = advice(3, 2) // Neither too little nor another buyer's money ends a fault.
	if !strings.Contains(requests[withdraw], `"amount":10,`) || !strings.Contains(requests[pay], `"amount":70,`) {
		t.Fatalf("the advice is %q", requests)
	}
	survivor.want(withdraw, requests[withdraw], 204, "")
	advice(2, 1)
	survivor.want(pay, requests[pay], 200, "")
	advice(0, 0)
}
