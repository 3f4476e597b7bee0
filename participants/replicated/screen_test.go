package replicated_test

import (
	"net/http"
	"testing"
)

func TestEveryColumnOfAPostingChangesItsSum(t *testing.T) {
	withHistory(t, func(t *testing.T, east, _ *site) {
		east.do("paid", 100, "try", "confirm")
		sums := func() string {
			return east.ok(http.MethodGet, "/lockstep/holds?sums=true&posted_from=0&before=9000000000000", "")
		}
		for _, change := range []string{"checksum = 7", "gid = 'x'", "branch_id = 'x'", "account = 'x'", "amount = 101", "currency = 'x'", "debit = NOT debit", "handler = 'x'",
			"payload = 'x'", "risk_epoch = 7", "changed_ms = changed_ms + 1", "state = 'voided'"} {
			before := sums()
			if east.exec("UPDATE lockstep_entry SET " + change); sums() == before {
				t.Errorf("%s has left the sums at %s", change, before)
			}
		}
	})
}
