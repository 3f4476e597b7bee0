//go:build servers

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/coordinator/auth"
)

func TestTheConsoleRepairsDriftAndFailsOver(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	d.reconfigure("--drift-scan-interval=1s", "--drift-scan-share=0.5")
	load := d.pay(1)
	b := newBrowser(t, newControlAPI(t, d.coord["west"]).base)
	b.see("Nothing needs action", "is verified", "512 slots", "exposed", "wallet")
	b.until(`[...scope.querySelectorAll(".chart path")].every((line) => line.getAttribute("d").includes("L"))`)
	b.screenshot("overview")
	load.end(time.Minute, nil)

	// The servers' scanner finds the drift and leaves the repair to the operator.
	account := d.accounts.staying[2]
	d.alterWallet("west", "UPDATE ledger_account SET credits_posted = credits_posted + 5 WHERE id = ?", account)
	b.see("1 with an automatic repair")
	b.click("Open drift")
	b.see(account, "without repairing")
	b.screenshot("drift")
	b.click("Account differs")
	b.see("What differs", "account.credits_posted", "Found in west", "CNY 0.00", "Expected from", "Proposed repair")
	b.until(`scope.querySelector("del") && scope.querySelector("ins")`)
	b.screenshot("finding")
	if d.differences() == "" {
		t.Fatal("the drift was repaired without an operator")
	}
	b.click("Repair…")
	b.see("Repair 1 finding", account)
	b.set("reason", "INC-0")
	b.click("Repair")
	b.see("Records before the repair")
	d.level(time.Minute)
	b.click("Drift")
	b.click("Scan now")
	b.see(": 0 findings.")
	b.click("Participants")
	b.see("replicated (inferred)", d.wallet["east"])
	b.screenshot("participants")

	// East dies while a payment between two of west's accounts holds funds and has no decision.
	payment := d.payment("open", d.accounts.staying[0], d.accounts.west[1], d.accounts.west[2], 1234)
	payment.Options.Timeout = time.Hour
	for i := range payment.Branches {
		payment.Branches[i].Try = "" // The client makes the tries.
	}
	if _, err := d.coord["east"].client().Begin(t.Context(), payment); err != nil {
		t.Fatal(err)
	}
	for _, branch := range payment.Branches {
		status, text, err := branchCall(d.wallet["west"]+"/wallet/"+branch.ID+"/try", payment.Gid, branch.ID, "try", branch.Payload, fences(payment.Gid, branch.Account, d.epochs()))
		if err != nil || status != http.StatusOK {
			t.Fatal(status, text, err)
		}
	}
	d.killRegion("east")
	b.click("Overview")
	b.see("Region east does not answer", "no coordinator answers")
	b.until(`scope.querySelector("[aria-label='Needs action'] .notice").textContent.startsWith("Region east does not answer")`)
	b.screenshot("overview-east-down")
	b.click("Plan a failover")
	b.set("fenced", "power")
	b.click("Review exposure")
	b.see("Debits on hold", "CNY 12.34")
	b.set("reason", "INC-1")
	b.set("confirm_region", "west")
	b.screenshot("failover")
	b.click("Fail over east to west")
	b.until(`scope.querySelector("[name=confirm_region]:invalid")`)
	b.set("confirm_region", "east")
	b.click("Fail over east to west")
	b.see("The failover is complete", "512 of 512 slots", "debits an account from east is refused")
	b.click("Change policy…")
	b.set("at_risk", "limit")
	b.set("cap", "500")
	b.set("reason", "INC-1")
	b.set("confirm_region", "east")
	b.click("Change policy")
	b.see("Every participant now enforces it")
	b.click("Close")
	b.see("above 500 minor units")
	b.screenshot("operation")
	b.click("Open recovery")
	b.see("Recovery of east", "may be incomplete")
	b.screenshot("recovery")
	b.click("west")
	b.click("Select " + payment.Gid)
	b.click("Resolve…")
	b.set("decision", "abort")
	b.set("reason", "never committed")
	b.click("Check only")
	b.see("1 of 1 transaction can take this decision")
	b.screenshot("resolve")
	b.click("Resolve")
	b.see("1 of 1 transaction resolved")
	b.click("Close")

	d.revive("east")
	b.click("Recovery")
	b.click("Post…")
	b.set("reason", "INC-1")
	b.click("Post")
	b.see("Recovery is complete")
	b.click("Close")
	b.click("Handover")
	b.set("kind", "failback")
	b.set("from", "west")
	b.set("to", "east")
	b.set("slots", "0,2")
	b.click("Waive checks")
	b.until(`[...scope.querySelectorAll("[name=lag]")].map((box) => (box.checked = true)).length`)
	b.click("Run preflight")
	b.see("Move slots 0, 2 from west to east")
	b.set("reason", "INC-1")
	b.set("confirm_region", "west")
	b.screenshot("failback")
	b.click("Start failback")
	b.see("The failback is complete")
	b.click("Overview")
	b.see("510 of its slots are still failed over", "Transactions in west", "Failover from east to west at", "Failback from west to east at")
	b.until(`scope.querySelector(".chart rect.move.bad") && scope.querySelector(".chart svg").textContent.includes("15 min ago")`)
	b.screenshot("overview-after-failover")
	b.click("Recover and fail back")
	b.click("Recover east…")
	b.set("reason", "INC-1")
	b.click("Recover")
	b.see("The last recovery of east is complete")
	b.screenshot("recovered")
	b.click("Verify now")
	b.see("Every check passed")
	b.click("Audit")
	b.see("is intact", "Failover from east to west", "INC-1", "drift applied")
	b.screenshot("audit")
	load.exact(load.ok, nil, time.Minute)
}

func TestTheConsoleShowsTransactionsByRole(t *testing.T) {
	t.Parallel()
	admin, adminLine := auth.NewToken(auth.RoleAdmin, "ann")
	viewer, viewerLine := auth.NewToken(auth.RoleViewer, "eve")
	tokens := filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(tokens, []byte(adminLine+"\n"+viewerLine+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := embedded(t, "--tokens", tokens, "--retry-interval=10ms", "--breaker-fails=100000")
	const markup = `<img src=x onerror=alert(1)>`
	var healthy atomic.Bool
	participant := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/broken" && !healthy.Load() {
			http.Error(w, markup, http.StatusInternalServerError)
		}
	}))
	t.Cleanup(participant.Close)
	submit := func(gid, path string) {
		body := fmt.Sprintf(`{"gid":%q,"trans_type":"msg","steps":[{"action":%q}],"payloads":[%q]}`, gid, participant.URL+path, markup)
		resp, err := http.Post("http://"+c.addr.HTTP+"/t/"+admin+"/api/dtmsvr/submit", "application/json", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		if text := readAll(t, resp); resp.StatusCode != http.StatusOK {
			t.Fatal(text)
		}
	}
	submit("broken-<b>", "/broken")
	for i := range 130 {
		submit(fmt.Sprintf("order-%03d", i), "/")
	}

	b := newBrowser(t, newControlAPI(t, c).base)
	b.see("Lockstep token")
	b.screenshot("sign-in")
	b.keys("wrong\r")
	b.see("The token is not known")
	b.set("token", "")
	b.keys(viewer + "\r")
	b.see("eve (viewer)", "1 transaction in local is stuck")
	b.click("List them")
	b.click("broken-<b>")
	b.see("masked for viewers", "Next retry", "Action of branch 01, attempt 2")
	b.until(`!scope.innerText.includes("onerror") && [...scope.querySelectorAll("main button")].every((button) => button.disabled)`)

	b.click("Sign out")
	b.set("token", admin)
	b.click("Sign in")
	b.see("ann (admin)", markup)
	b.until(`!scope.querySelector("main img, main b")`)
	b.screenshot("transaction")
	b.click("Transactions")
	b.see("100 transactions on this page")
	b.click("Next page")
	b.see("31 transactions on this page")
	b.set("gid", "nothing")
	b.click("Search")
	b.see("No transaction matches")
	b.set("gid", "der-01")
	b.click("Search")
	b.see("10 transactions on this page")
	b.click("Gid")
	b.until(`scope.querySelector("tbody a").innerText === "order-010"`)
	b.click("Gid")
	b.until(`scope.querySelector("tbody a").innerText === "order-019"`)
	b.screenshot("transactions")
	b.set("gid", "")
	b.set("view", "stuck")
	b.click("Search")
	b.click("Select broken")
	b.see("1 selected")
	healthy.Store(true)
	b.click("Retry now")
	b.see("Retry 1 transaction")
	b.keys("\r")
	b.see("of 1 transaction retried")
	b.click("Close")
	_, err := c.client().Execute(client.WithAuth(t.Context(), admin), client.Tx{Gid: "labelled", Labels: map[string]string{"order_no": "A-17", "note": markup}, Branches: []client.Branch{
		{ID: "1", Try: participant.URL, Confirm: participant.URL, Cancel: participant.URL, Account: "buyer:{alice}", Payload: []byte(`{"amount":300}`)},
	}}, client.Finished)
	noError(t, err)
	b.set("gid", "A-17")
	b.set("view", "")
	b.click("Search")
	b.see("order_no=A-17", markup, "buyer:{alice} 300")
	b.screenshot("search")
	b.click("Overview")
	b.see("Nothing needs action")
	if !strings.Contains(c.log(), "act=retry gid=broken-<b> who=ann") {
		t.Error("the retry is not logged under the admin's name")
	}
	c.kill()
	b.see("The data below is out of date", "Try again")
	b.screenshot("error")
}
