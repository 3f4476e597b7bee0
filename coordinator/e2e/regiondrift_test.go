package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/ledger"
)

// repairDrift scans and repairs until drift verify passes.
func (d *deployment) repairDrift() {
	d.t.Helper()
	log := ""
	for range 6 {
		out, err := d.lockstep("drift", "verify", "--context", d.file)
		if err == nil {
			return
		}
		applied, err := d.lockstep("drift", "apply", "--context", d.file)
		log += fmt.Sprintln(out, applied, err)
	}
	d.t.Fatal(log)
}

func TestAccountsThatDifferBetweenRegionsAreRepaired(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	a := d.accounts.moving
	repaired, moved := "{"+a[1]+"}repaired", "{"+a[1]+"}moved"
	openDifferently := func(id string) {
		for region, balance := range map[string]int{"east": 1000, "west": 9000} {
			// The trigger drops the outbox row, which leaves the account as the previous release opened it.
			d.alterWallet(region, "CREATE TRIGGER IF NOT EXISTS old_release AFTER INSERT ON ledger_definition WHEN new.pending BEGIN DELETE FROM ledger_definition WHERE account = new.account; END")
			d.postWallet(region, "/accounts", fmt.Sprintf(`{"id":%q,"balance":%d}`, id, balance), http.StatusOK)
		}
		d.opened += 1000
	}
	openDifferently(repaired)
	d.alterWallet("west", "UPDATE ledger_account SET currency = 'USD' WHERE id = ?", a[2])
	d.alterWallet("west", "DELETE FROM ledger_account WHERE id = ?", a[3])
	d.alterWallet("east", "DELETE FROM ledger_account WHERE id = ?", a[4])
	d.awaitOutput("drift verify", false, repaired, a[2], a[3], a[4])
	d.awaitOutput("region verify --slots 0", false, "unusable accounts in east: 1", a[4])
	d.repairDrift()
	d.level(time.Minute)

	openDifferently(moved)
	d.alterWallet("west", "UPDATE ledger_account SET credits_posted = credits_posted + 5 WHERE id = ?", a[1])
	tool := d.tool(d.move("handover", "east", "west", "--accounts-wait", "3s")...)
	if code := tool.ended(time.Minute); code != 1 || !strings.Contains(tool.text(), a[1]+" (participant wallet") {
		t.Fatalf("exit %d:\n%s", code, tool.text())
	}
	d.wantOutcome("west", d.payment("same-slot", a[1], moved, a[2], 1000), true)
	d.awaitWallet("west", moved, 0, ledger.Open)
	d.wantBlocked("west", a[1])
	d.awaitOutput("drift run", true, "adoption was refused")
	d.repairDrift()
	d.wantOutcome("west", d.payment("unblocked", a[1], a[1], a[3], 1), true)
	d.level(time.Minute)
	d.awaitOutput("region verify", true)
	d.awaitOutput("drift verify --exclude-participant wallet", true, "LIMITED: participant wallet: excluded")
	d.awaitOutput("drift verify --exclude-participant typo", false, "not registered")
}
