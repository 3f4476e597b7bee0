package core

import (
	"testing"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

func TestOnlyAnOlderReleasesTextSelectsARefusal(t *testing.T) {
	const misleading = `account "reason=account_frozen;" is not open`
	for _, c := range []struct{ cause, text, want string }{
		{"payment.insufficient_funds", "url:http://account_at_risk/try return failed: reason=insufficient_funds;", "insufficient_funds"},
		{"payment.insufficient_funds", misleading, "insufficient_funds"},
		{"account_at_risk", misleading, "account_at_risk"},
		{"timed_out", misleading, "timed_out"},
		{"aborted", misleading, "aborted"},
		{"refused", misleading, "aborted"},
		{"a_later_releases_cause", misleading, "aborted"},
		{"unspecified", "reason=stock_gone;", "stock_gone"},
		{"", "reason=stock_gone;", "stock_gone"},
	} {
		tx := &apipb.Transaction{Phase: apipb.Phase_PHASE_ABORTED, Reason: c.text, Labels: map[string]string{"lockstep.abort_cause": c.cause}}
		if got := receiptOf(Operation{}, client.State{Transaction: tx}).Reason; got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

func TestATimeIsNoAddress(t *testing.T) {
	if got := WithoutAddresses("db:5432 expired at 2027-01-02T03:04:05Z"); got != "(address) expired at 2027-01-02T03:04:05Z" {
		t.Error(got)
	}
}
