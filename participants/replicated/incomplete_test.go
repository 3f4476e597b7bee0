package replicated_test

import (
	"encoding/base64"
	"fmt"
	"testing"

	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/replicated"
)

func TestRequireCompleteWaitsForACommittedChange(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, east, _ *site) {
		table, credit := east.table(), spend
		table.RequireComplete = true
		credit.Effect = func(r request) branch.Held { return branch.Held{Account: r.User, Amount: r.Amount} }
		east.p = branch.New(east.p.Barrier(), branch.Options{})
		t.Cleanup(east.p.Close)
		accounts, err := replicated.New(t.Context(), east.p, table)
		must(t, err)
		replicated.Handle(accounts, "spend", credit)
		east.handler = east.p.Handler()
		wantHome := func(want bool) {
			t.Helper()
			if _, home, err := accounts.Read(t.Context(), ann); err != nil || home != want {
				t.Errorf("home is %v, want %v (%v)", home, want, err)
			}
		}

		east.ok("POST", "/lockstep/blocks", fmt.Sprintf(`{"slot":%d,"epoch":101,"gid":"missing","branch":"01","path":"/spend/apply","payload":%q}`, annSlot, base64.StdEncoding.EncodeToString(payload(100))))
		wantHome(false)
		wantError(t, east.call("next", 1, "try"), 425, "account_blocked")

		east.do("missing", 100, "apply")
		wantHome(true)
		east.do("next", 1, "try")
		east.want(899, 1, 100)
	})
}
