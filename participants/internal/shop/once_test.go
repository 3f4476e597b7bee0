package shop

import (
	"strings"
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/branch"
)

const deposit500 = `{"kind":"buyer","id":"ann","deposit_no":"d","amount":500}`

func (f *fixture) whileRecovering() {
	f.edit = func(v *client.AccountValue) { v.FailedRegion = "west" }
}

// onFirstAttempts injects a fault into the first attempt of everything that changes a balance or a stock.
func (f *fixture) onFirstAttempts(injected fault) {
	f.inject = func(e event) fault {
		if e.Attempt == 0 && e.postsElsewhere() {
			return injected
		}
		return noFault
	}
}

func TestOnlyLaterAttemptsAreGlobal(t *testing.T) {
	f := newFixture(t)
	f.onFirstAttempts(timeOut)
	f.want(pay, order("1", "ann", 100), 200, "")
	f.want(refunds("1"), refundBody("r", 10), 200, "")
	f.want("POST /accounts/deposits", deposit500, 204, "")
	f.want("POST /v1/orders", `{"merchant":"shop","order_no":"2","items":[{"sku":"book","n":1}]}`, 200, "")
	f.want(cancel("2"), "", 200, "")
	later := 0
	for _, tx := range f.commits {
		isLater := strings.HasSuffix(tx.Gid, "-1")
		if isLater {
			later++
		}
		if isLater != (tx.Options.Durability == client.Global) {
			t.Errorf("%s has durability %v", tx.Gid, tx.Options.Durability)
		}
	}
	if later != 5 {
		t.Errorf("%d later attempts have committed, want 5", later)
	}
}

// The failed region had committed the first attempt, and a settlement posts it.
func TestAnOperatorsAbortStartsNoFurtherAttemptBeforeRecovery(t *testing.T) {
	f := newFixture(t)
	f.whileRecovering()
	f.onFirstAttempts(operatorAborts)
	f.twice("POST /accounts/deposits", deposit500, 503, "an operator has aborted")
	f.twice(pay, order("1", "ann", 100), 503, "an operator has aborted")
	f.edit = nil
	f.want("POST /accounts/deposits", deposit500, 204, "")
	f.want("GET /balances", "", 200, `"buyer ann":1500`)
}

func TestAReversalReturnsOnlyWhatTheFailedRegionHasLeft(t *testing.T) {
	failed, survivor := newFixture(t), newFixture(t)
	for _, f := range []*fixture{failed, survivor} {
		f.want(pay, order("1", "ann", 300), 200, "")
	}
	failed.want(refunds("1"), refundBody("r", 100), 200, "")
	failed.want(reverse, reversal("1", "v"), 200, "")
	survivor.whileRecovering()
	survivor.want(reverse, reversal("1", "v"), 202, "processing")
	_, err := survivor.service.settleOnce(t.Context(), map[string]bool{orderID("shop", "1"): true})
	must(t, err)
	for _, tx := range failed.commits {
		must(t, survivor.call(tx, branch.OpApply))
	}
	survivor.edit = nil
	survivor.want(reverse, reversal("1", "v"), 200, "")
	survivor.counted(300, 300, 9)
}

// withOnlyAReceipt returns a region that has the receipt of a payment of 300, and nothing of its transaction.
func withOnlyAReceipt(t *testing.T) *fixture {
	failed, f := newFixture(t), newFixture(t)
	failed.want(pay, order("1", "ann", 300), 200, "")
	must(t, f.call(failed.commits[len(failed.commits)-1], branch.OpApply))
	f.settle()
	f.want(get("1"), "", 200, `"state":"refused"`)
	f.want("GET /state", "", 200, "buyer ann was not charged 300")
	return f
}

func TestAReceiptWithoutItsCommitIsNotAPayment(t *testing.T) {
	f := withOnlyAReceipt(t)
	f.want("GET /v1/payments?state=paid", "", 200, `"payments":[]`)
	f.want(refunds("1"), refundBody("r", 300), 409, "not_paid")
	var state string
	var due int64
	must(t, f.service.db.QueryRow("SELECT payment_state, due_ms FROM shop_account WHERE id = ?", orderID("shop", "1")).Scan(&state, &due))
	if state != "paid" || due != 0 {
		t.Errorf("the index has %q and %d, so an older release's row would look altered", state, due)
	}
	f.whileRecovering()
	f.want(get("1"), "", 503, "region west")
	f.edit = nil
	f.onFirstAttempts(operatorAborts)
	f.twice(pay, order("1", "ann", 300), 200, `"state":"paid"`)
	f.counted(300, 0, 9)

	f = withOnlyAReceipt(t)
	f.want(reverse, reversal("1", "v"), 200, "")
	f.want(get("1"), "", 200, `"reason":"reversed"`)
	f.counted(0, 0, 10)
}

func TestAPaymentWithoutItsDebitIsListedAndNotRefunded(t *testing.T) {
	f, replay := partlyLost(t, 0)
	f.want("GET /state", "", 200, "its debit of 300 from buyer ann is not posted")
	f.want(refunds("1"), refundBody("r", 300), 503, "is not posted")
	f.want("POST /accounts/replays", replay, 204, "")
	f.want(refunds("1"), refundBody("r", 300), 200, "")
	f.counted(300, 300, 9)
}

func TestAReplayReadsItsPostingsBack(t *testing.T) {
	f, _ := partlyLost(t, 0)
	o, _, err := f.service.accounts.Read(t.Context(), orderID("shop", "1"))
	must(t, err)
	err = (&request{Service: f.service}).awaitPosted(t.Context(), o.charge())
	if err == nil || !strings.Contains(err.Error(), "to buyer:{ann}") {
		t.Errorf("got %v, want the missing debit", err)
	}
}
