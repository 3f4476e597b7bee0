package balance

import (
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/core"
)

// A payment is coordinated in its buyer's slot, which may recover later than the merchant's.
func TestNoOrderIsUnpaidWhileAnotherSlotRecovers(t *testing.T) {
	f := newFixture(t)
	f.want(pay, order("lost", "ann", 100), 200, "")
	f.want(pay, order("refused", "ann", 5000), 422, "")
	var homeLacksIt, recovering bool
	f.edit = func(v *client.AccountValue) {
		switch {
		case v.Account == core.OrderID("shop", "lost") && homeLacksIt:
			v.Value = core.Encode(core.Account{})
		case refPattern.MatchString(v.Account) && recovering:
			v.FailedRegion = "west"
		case refPattern.MatchString(v.Account): // The recovery has ended since the order was read.
			homeLacksIt = false
		}
	}
	homeLacksIt, recovering = true, true
	f.want(get("lost"), "", 503, "in_doubt")
	f.want(refunds("lost"), refundBody("r", 30), 503, "in_doubt")
	f.want(refunds("refused"), refundBody("r", 30), 503, "in_doubt")
	if _, err := f.service.GetByOrderNo(t.Context(), "shop", "lost"); err == nil || !strings.Contains(err.Error(), "has not recovered") {
		t.Errorf("the query by order number: %v", err)
	}

	recovering = false
	f.want(refunds("lost"), refundBody("r", 30), 200, "")
	f.want(refunds("refused"), refundBody("r", 30), 409, "not_paid")
	f.want(get("unknown"), "", 404, "")
}

// A returning region can start a refund before its payment has reached the order's new home.
func TestARefundThatOvertakesItsPaymentIsNotRefused(t *testing.T) {
	returning, home := newFixture(t), newFixture(t)
	returning.want(pay, order("lost", "ann", 100), 200, "")
	home.want(pay, order("other", "ann", 100), 200, "")
	returning.want(refunds("lost"), refundBody("r", 30), 200, "")
	for _, tx := range returning.commits {
		if tx.Labels["refund_no"] == "r" {
			state, err := home.Execute(t.Context(), tx, client.Settled)
			if err != nil || !state.Aborted() {
				t.Fatalf("the early attempt is %v: %v", state.GetPhase(), err)
			}
			home.want(pay, order("lost", "ann", 100), 200, "")
			home.want(refunds("lost"), refundBody("r", 30), 200, "")
			return
		}
	}
	t.Fatal("the refund has no transaction")
}
