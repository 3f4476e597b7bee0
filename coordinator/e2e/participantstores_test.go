package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
)

func (p *paymentRegions) databaseOf(region string) string {
	return filepath.Join(p.dir, "payments-"+region)
}

// restartOn stops a region's service, runs between, and starts the service on the database in a directory.
func (p *paymentRegions) restartOn(region, directory string, between func()) {
	p.t.Helper()
	old := p.services[region]
	old.kill()
	between()
	args := slices.Clone(old.cmd.Args[1:])
	args[slices.Index(args, "--db")+1] = "sqlite:" + directory
	p.services[region] = startChild(p.t, old.log, old.cmd.Path, args...)
	eventually(p.t, time.Minute, "the service has started", func() bool {
		response, err := http.Get(p.api[region].base + "/healthz")
		return err == nil && response.Body.Close() == nil
	})
}

// backUp copies a region's database, and returns the copy's directory.
func (p *paymentRegions) backUp(region string) string {
	p.t.Helper()
	backup := filepath.Join(p.t.TempDir(), "backup")
	p.restartOn(region, p.databaseOf(region), func() { noError(p.t, os.CopyFS(backup, os.DirFS(p.databaseOf(region)))) })
	return backup
}

// wantUnavailable makes a request that a store in doubt must neither grant nor refuse.
func (p *paymentRegions) wantUnavailable(region, method, path string, body any) {
	p.t.Helper()
	p.api[region].must(method, path, body, 503, "Prefer", "wait=1")
}

func (d *deployment) recoverParticipant(code int, want, region string, arguments ...string) {
	d.t.Helper()
	runCLI(d.t, code, want, append([]string{"participant", "recover", "--region", region, "--reason", "INC-1", "--context", d.file}, arguments...)...)
}

func (p *paymentRegions) awaitBooked() {
	p.t.Helper()
	for _, region := range p.names {
		eventually(p.t, time.Minute, region+" has booked every payment", func() bool {
			status, text := p.api[region].raw("GET", "/gateway/state", "")
			return status == 200 && !strings.Contains(text, `"unbooked"`)
		})
	}
}

func today() m { return m{"cycle": time.Now().UTC().Format(time.DateOnly), "early": true} }

// wantPayout settles everything, and compares the merchant's payouts of all cycles.
func (p *paymentRegions) wantPayout(amount int64) {
	p.t.Helper()
	p.awaitBooked()
	p.east.final("POST", "/settlements", today(), 200)
	for _, region := range p.names {
		var state struct {
			Balances map[string]map[string]int64
			Faults   []string
		}
		eventually(p.t, time.Minute, fmt.Sprintf("the payout is %d in %s", amount, region), func() bool {
			_, text := p.api[region].raw("GET", "/gateway/state", "")
			return json.Unmarshal([]byte(text), &state) == nil && len(state.Faults) == 0 && state.Balances["payouts"]["CNY"] == amount
		})
		p.wantListed(region, amount)
	}
}

func TestAPaymentDatabaseThatIsRestoredForeignOrEmptyMovesNoMoney(t *testing.T) {
	t.Parallel()
	p := newPaymentRegions(t, newDeployment(t))
	p.recoverParticipant(0, "is the registered one, and current", "east")

	// Without its broker, east books nothing.
	p.broker["east"].signal(syscall.SIGSTOP)
	for i := range 3 {
		p.payIn("east", fmt.Sprint("unbooked in the backup ", i), 200)
	}
	backup := p.backUp("east")
	p.broker["east"].signal(syscall.SIGCONT)
	paid := p.payIn("east", "after the backup", 9000)
	p.awaitBooked()

	// No process remembers the lost commits.
	p.coord["east"].kill()
	p.restartOn("east", backup, p.coord["east"].restart)
	for _, region := range p.names {
		p.wantUnavailable(region, "POST", "/v1/payments", p.order("spent twice", 9000))
		p.wantUnavailable(region, "POST", "/settlements", today())
	}
	for _, path := range []string{"/v1/payments/" + paid.ID, "/readyz", "/state", "/balances"} {
		p.wantUnavailable("east", "GET", path, nil)
	}
	p.awaitOutput("region status", true, "participant payments in east is failing: its database lacks commits", "lockstep participant recover")
	p.region(1, "its database lacks commits", "verify")
	p.recoverParticipant(0, "the database is recovered", "east")
	p.east.final("GET", "/v1/payments/"+paid.ID, nil, 200)
	p.east.final("POST", "/v1/payments", p.order("too much", 9000), 422)
	p.awaitSpent(9600)

	p.restartOn("west", backup, func() {})
	p.awaitOutput("region status", true, "participant payments in west is failing: its database is not the registered one; it belongs to region east")
	p.wantUnavailable("west", "GET", "/readyz", nil)
	p.region(1, "FAIL database of participant payments in west", "handover", "--from", "east", "--to", "west", "--slots", strconv.Itoa(slot.Of(p.buyer)), "--max-lag", "1m")
	p.region(0, "waived database of participant payments in west", "preflight", "--from", "east", "--to", "west", "--waive", "database", "--max-lag", "1m")
	p.recoverParticipant(1, "this is the database of payments in east", "west", "payments")
	p.payIn("east", "while west is wrong", 100)
	p.restartOn("west", p.databaseOf("west"), func() {})
	p.awaitSpent(9700)

	p.restartOn("east", t.TempDir(), func() {})
	p.wantUnavailable("west", "POST", "/v1/payments", p.order("on an empty database", 100))
	p.awaitOutput("region status", true, "participant payments in east is failing: its database is empty")
	p.recoverParticipant(0, "the database is recovered", "east")
	p.payIn("west", "on an empty database", 100)
	p.awaitSpent(9800)
	p.wantPayout(9800)
	p.succeed("drift", "verify")
}

// To west, east may only be cut off, and may still use the previous server.
func TestANewDatabaseServerWaitsForASilentRegion(t *testing.T) {
	t.Parallel()
	p := newPaymentRegions(t, newDeployment(t))
	p.succeed("region", "handover", "--from", "east", "--to", "west", "--slots", strconv.Itoa(slot.Of(p.buyer)), "--max-lag", "1m")
	p.payIn("east", "before", 100)
	p.awaitBooked()
	p.awaitReplicated("east")
	p.lose("east")
	current := p.databaseOf("west")
	deposit := func(key string) m { return m{"kind": "buyer", "id": p.buyer, "deposit_no": key, "amount": 10} }
	promote := func(key string) {
		standby := filepath.Join(t.TempDir(), "standby")
		p.restartOn("west", standby, func() { noError(t, os.CopyFS(standby, os.DirFS(current))) })
		current = standby
		p.awaitOutput("region status", true, "participant payments in west is failing: its database server is new", "waits for the coordinators of east", "--old-server-stopped --reason")
		p.wantUnavailable("west", "POST", "/accounts/deposits", deposit(key))
	}

	promote("first")
	p.recoverParticipant(1, "--old-server-stopped", "west")
	p.recoverParticipant(0, "is the registered one, and current", "west", "--old-server-stopped")
	p.west.final("POST", "/accounts/deposits", deposit("first"), 204)
	p.deposited = 10
	p.awaitSpent(90, "west")
	p.region(0, "the previous server has stopped", "history")

	promote("second")
	p.failOverEast("allow", "0-1023")
	p.payIn("west", "after the failover", 200)
	p.bringBack("east")
	p.recoverRegion(0, "has recovered", "east")
	p.payIn("east", "after the return", 400)
	p.awaitSpent(690)
	p.wantPayout(700)
}

func TestARegionReturnsWithARestoredPaymentDatabase(t *testing.T) {
	t.Parallel()
	p := newPaymentRegions(t, newDeployment(t))
	p.payIn("east", "in the backup", 100)
	backup := p.backUp("east")
	p.payIn("east", "after the backup", 9900)
	p.awaitBooked()
	p.awaitReplicated("east")
	p.killRegion("east")
	p.services["east"].kill()
	p.failOverEast("block", "0-1023")
	p.restartOn("east", backup, func() {})
	p.revive("east")
	p.recoverRegion(0, "has recovered", "east")
	p.east.final("POST", "/v1/payments", p.order("spent twice", 9900), 422)
	p.awaitSpent(10_000)
	p.wantPayout(10_000)
}

func TestBothPaymentDatabasesAreRecoveredFromTheJournals(t *testing.T) {
	t.Parallel()
	p := newPaymentRegions(t, newDeployment(t))
	p.payIn("east", "in the backups", 100)
	backups := map[string]string{"east": p.backUp("east"), "west": p.backUp("west")}
	p.payIn("west", "after the backups", 900)
	p.awaitSpent(1000)
	p.awaitBooked()
	p.services["west"].kill()
	for _, region := range p.names {
		p.restartOn(region, backups[region], func() {})
	}
	for _, region := range p.names {
		p.recoverParticipant(0, "the database is recovered", region)
	}
	p.payIn("east", "after the recovery", 10)
	p.awaitSpent(1010)
	p.wantPayout(1010)
	p.succeed("drift", "verify")
}

// The wallet has no history to copy, so its recovery replays the journal.
func TestARestoredWalletRegainsItsHoldsAndHomes(t *testing.T) {
	t.Parallel()
	a := &activeShops{deployment: newDeployment(t)}
	payer, payee, moved := a.accounts.staying[1], a.accounts.west[1], a.accounts.moving[1]
	c := a.coord["west"].client()
	hold := func(name string, amount int) string {
		tx := a.payment(name, payee, payer, payee, amount)
		registered := slices.Clone(tx.Branches)
		for i := range registered {
			registered[i].Try, registered[i].After = "", nil
		}
		_, err := c.Begin(t.Context(), client.Tx{Gid: tx.Gid, Branches: registered, Options: client.Options{Timeout: time.Hour}})
		noError(t, err)
		for i, region := range []string{"east", "west"} {
			b := tx.Branches[i]
			eventually(t, time.Minute, "the client's own try succeeds", func() bool {
				code, _, err := branchCall(a.wallet[region]+strings.TrimPrefix(b.Try, "lockstep://wallet"), tx.Gid, b.ID, "try", b.Payload, nil)
				return err == nil && code == 200
			})
		}
		return tx.Gid
	}
	restart := func(between func(files []string)) {
		old := a.purse["east"]
		old.kill()
		files, err := filepath.Glob(filepath.Join(a.dir, "east.db*"))
		noError(t, err)
		between(files)
		a.purse["east"] = startChild(t, old.log, old.cmd.Path, old.cmd.Args[1:]...)
	}
	end := func(decide func(context.Context) (client.State, error)) { persist(t, time.Minute, decide) }

	aborted, backup := hold("aborted later", 1), map[string][]byte{}
	restart(func(files []string) {
		for _, file := range files {
			var err error
			backup[file], err = os.ReadFile(file)
			noError(t, err)
		}
	})
	end(func(ctx context.Context) (client.State, error) { return c.Abort(ctx, aborted, "test", client.Settled) })
	a.wantOutcome("west", a.payment("paid", payee, payer, payee, 20), true)
	a.succeed("region", "handover", "--from", "east", "--to", "west", "--slots", strconv.Itoa(slot.Of(moved)), "--max-lag", "5m")
	open := hold("open", deposit-100)
	a.wantOutcome("west", a.payment("witnessed", payee, payer, payee, 30), true)
	restart(func(files []string) {
		for _, file := range files {
			noError(t, os.Remove(file))
		}
		for file, content := range backup {
			noError(t, os.WriteFile(file, content, 0o600))
		}
	})

	a.recoverParticipant(0, "the database is recovered", "east", "wallet")
	a.wantOutcome("east", a.payment("beyond the hold", payer, payer, payee, 51), false)
	a.wantOutcome("east", a.payment("the rest", payer, payer, payee, 50), true)
	a.wantOutcome("east", a.payment("from the moved account", payer, moved, payee, 5), true)
	end(func(ctx context.Context) (client.State, error) { return c.Commit(ctx, open, client.Settled) })
	a.level(time.Minute)
	if got := a.money("east", payer); got != 0 {
		t.Errorf("the payer has %d, want 0", got)
	}
	a.succeed("drift", "verify")
}

func TestWithoutAnArbiterARestoredWalletIsRefusedAndRecovered(t *testing.T) {
	t.Parallel()
	dir, address := t.TempDir(), freeAddrs(t, 1)[0]
	url, database := "http://"+address, filepath.Join(dir, "current")
	noError(t, os.Mkdir(database, 0o700))
	c := embedded(t, "--participant-databases", "wallet="+url)
	admin := []string{"--admin-addr", c.addr.Admin}
	status := func() string { return runCLI(t, 0, "", append([]string{"status"}, admin...)...) }
	shop, err := shopProgram()
	noError(t, err)
	startWallet := func(on string) *child {
		return startChild(t, filepath.Join(dir, "log"), shop, "wallet", "--db", "sqlite:"+filepath.Join(on, "db"), "--listen", address)
	}
	spend := func(gid string, amount int) (client.State, error) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		payload := fmt.Appendf(nil, `{"account":"alice","amount":%d}`, amount)
		pay := client.Branch{ID: "01", Try: url + "/wallet/pay/try", Confirm: url + "/wallet/pay/confirm", Cancel: url + "/wallet/pay/cancel", Payload: payload}
		return c.client().Execute(ctx, client.Tx{Gid: gid, Branches: []client.Branch{pay}, Options: client.Options{Timeout: time.Hour}}, client.Settled)
	}
	outcome := func(gid string, amount int) client.State {
		return persist(t, time.Minute, func(context.Context) (client.State, error) { return spend(gid, amount) })
	}

	wallet := startWallet(database)
	eventually(t, time.Minute, "the database is bound", func() bool { return !strings.Contains(status(), "is not checked") })
	opened, err := http.Post(url+"/accounts", "application/json", strings.NewReader(`{"id":"alice","balance":100}`))
	noError(t, err)
	noError(t, opened.Body.Close())
	wallet.kill()
	backup := filepath.Join(dir, "backup")
	noError(t, os.CopyFS(backup, os.DirFS(database)))
	wallet = startWallet(database)
	if state := outcome("first", 90); !state.Committed() {
		t.Fatalf("the first payment: %+v", state)
	}

	wallet.kill()
	c.kill()
	c.restart()
	startWallet(backup)
	eventually(t, time.Minute, "status names the cause", func() bool {
		return strings.Contains(status(), "participant wallet cannot be used: its database lacks commits")
	})
	if state, err := spend("second", 90); err == nil && (state.Committed() || state.Aborted()) {
		t.Fatalf("a payment was decided on the backup: %+v", state)
	}
	runCLI(t, 0, "wallet is current", append([]string{"participant", "recover", "wallet", "--reason", "INC-1"}, admin...)...)
	if outcome("second", 90).Committed() || !outcome("the-rest", 10).Committed() {
		t.Error("the recovered balance is not 10")
	}
}
