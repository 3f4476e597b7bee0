package e2e

import (
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
)

func TestAFailoverNamesAnAccountThatIsMissingInTheReplica(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	payer := d.accounts.staying[1]
	account := "{" + payer + "}only-in-east"
	open := func(region string) {
		t.Helper()
		resp, err := http.Post(d.wallet[region]+"/accounts", "application/json", strings.NewReader(`{"id":"`+account+`","balance":1}`))
		if err != nil {
			t.Fatal(err)
		}
		if err := resp.Body.Close(); err != nil || resp.StatusCode != http.StatusOK {
			t.Fatal(resp.Status, err)
		}
	}
	open("east")
	d.wantOutcome("east", d.payment("first", payer, payer, account, 7), true)
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(2 * time.Second) {
		out, err := d.lockstep("region", "verify", "--slots", "0", "--context", d.file)
		if err != nil && strings.Contains(out, "FAIL replicas in west") && strings.Contains(out, account) {
			break
		}
		if time.Now().After(end) {
			t.Fatalf("region verify does not name the account: %v\n%s", err, out)
		}
	}
	d.killRegion("east")
	tool := d.failover("east", "west", "--at-risk", "allow", "--fenced-by", "power", "--slots", strconv.Itoa(slot.Of(payer)), "--accounts-wait", "5s")
	if code := tool.ended(time.Minute); code != 1 || !strings.Contains(tool.text(), "no_account "+account) {
		t.Fatalf("exit %d:\n%s", code, tool.text())
	}
	open("west")
	d.wantOutcome("west", d.payment("second", payer, payer, account, 7), true)
}
