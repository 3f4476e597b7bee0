package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/ledger"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func (d *deployment) postWallet(region, path, body string, want int) {
	d.t.Helper()
	if code, text, err := branchCall(d.wallet[region]+path, "", "", "", []byte(body), nil); err != nil || code != want {
		d.t.Fatalf("POST %s %s in %s: %d %s %v", path, body, region, code, text, err)
	}
}

// alterWallet changes a region's database behind the wallet's back.
func (d *deployment) alterWallet(region, statement string, args ...any) {
	d.t.Helper()
	db, err := barrier.OpenSQLite(d.t.Context(), filepath.Join(d.dir, region+".db"))
	if err != nil {
		d.t.Fatal(err)
	}
	_, err = db.Exec(statement, args...)
	if err := errors.Join(err, db.Close()); err != nil {
		d.t.Fatal(err)
	}
}

func (d *deployment) awaitWallet(region, id string, balance int64, state ledger.State) {
	d.t.Helper()
	eventually(d.t, time.Minute, fmt.Sprintf("%s has %d and is %s in %s", id, balance, state, region), func() bool {
		s, err := d.state(region)
		return err == nil && slices.ContainsFunc(s.Accounts, func(a ledger.Balance) bool { return a.ID == id && a.Total() == balance && a.State == state })
	})
}

// awaitOutput repeats a command until it has the wanted result and prints all the texts.
func (d *deployment) awaitOutput(command string, succeeds bool, texts ...string) {
	d.t.Helper()
	for end := time.Now().Add(time.Minute); ; time.Sleep(time.Second) {
		out, err := d.lockstep(append(strings.Fields(command), "--context", d.file)...)
		if (err == nil) == succeeds && !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
			return
		}
		if time.Now().After(end) {
			d.t.Fatalf("%s: want success %v and %q, got %v:\n%s", command, succeeds, texts, err, out)
		}
	}
}

func (d *deployment) wantBlocked(region, account string) {
	d.t.Helper()
	code, text, err := branchCall(d.wallet[region]+"/wallet/pay/try", "direct", "01", "try", walletBranch("", "pay", account, 1).Payload, nil)
	if err != nil || code != http.StatusTooEarly || !strings.Contains(text, "account_blocked") {
		d.t.Fatalf("a debit of %s: %d %s %v", account, code, text, err)
	}
}

func TestAFailoverBlocksOnlyTheAccountThatLacksAnEffect(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	payer := d.accounts.staying[1]
	broken, atHome, abroad := "{"+payer+"}broken", "{"+payer+"}home", "{"+payer+"}abroad"
	for id, region := range map[string]string{broken: "east", atHome: "east", abroad: "west"} {
		d.postWallet(region, "/accounts", fmt.Sprintf(`{"id":%q,"balance":100}`, id), http.StatusOK)
		d.awaitWallet("east", id, 100, ledger.Open)
		d.awaitWallet("west", id, 100, ledger.Open)
	}
	d.postWallet("west", "/accounts", fmt.Sprintf(`{"id":%q,"balance":100}`, atHome), http.StatusOK)
	d.postWallet("west", "/accounts", fmt.Sprintf(`{"id":%q,"balance":900}`, atHome), http.StatusConflict)
	d.alterWallet("west", "UPDATE ledger_account SET id = 'hidden' WHERE id = ?", broken)
	d.wantOutcome("east", d.payment("first", payer, payer, broken, 7), true)
	d.wantOutcome("east", d.payment("behind", payer, abroad, atHome, 5), true)
	d.awaitWallet("west", atHome, 105, ledger.Open)
	d.postWallet("east", "/accounts/state", fmt.Sprintf(`{"id":%q,"state":"frozen"}`, abroad), http.StatusOK)
	d.awaitWallet("west", abroad, 95, ledger.Frozen)
	d.awaitOutput("region status", true, "incomplete accounts in west: 1", broken)
	d.awaitOutput("region verify --slots 0", false, "FAIL replicas in west", broken)
	d.awaitGauge("west", "lockstep_replica_failing_accounts", 1, 1)
	d.awaitGauge("west", "lockstep_replica_lag_events", 1, 100)

	d.killRegion("east")
	d.awaitOutput("region failover --from east --to west --at-risk allow --dry-run", true, "will be blocked in west", broken)
	slots := fmt.Sprintf("%d,%d", slot.Of(payer), slot.Of(d.accounts.moving[1]))
	tool := d.failover("east", "west", "--at-risk", "allow", "--fenced-by", "power", "--slots", slots, "--accounts-wait", "5s")
	if code := tool.ended(time.Minute); code != 1 || !strings.Contains(tool.text(), broken) {
		t.Fatalf("exit %d:\n%s", code, tool.text())
	}
	d.wantOutcome("west", d.payment("same-slot", payer, atHome, d.accounts.moving[1], 105), true)
	d.wantBlocked("west", broken)
	d.awaitOutput("region status", true, "blocked accounts in west", broken, "committed but not applied")
	d.awaitGauge("west", "lockstep_accounts_blocked", 1, 1)

	d.alterWallet("west", "UPDATE ledger_account SET id = ? WHERE id = 'hidden'", broken)
	d.awaitWallet("west", broken, 107, ledger.Open)
	d.wantOutcome("west", d.payment("repaired", payer, broken, payer, 107), true)
}
