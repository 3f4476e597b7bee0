package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// runCLI runs lockstep, and checks its exit code and that its output contains want.
func runCLI(t *testing.T, code int, want string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
		t.Fatalf("lockstep %v: %v, want exit code %d and %q:\n%s", args, err, code, want, out)
	}
	return string(out)
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// backupArgs returns the arguments of backup create or restore for a region and its wallet.
func (d *deployment) backupArgs(verb, location, region string, more ...string) []string {
	c := d.coord[region]
	return slices.Concat([]string{"backup", verb, "region", location, "--admin-addr", c.addr.Admin,
		"--participant-db", "wallet=sqlite:" + filepath.Join(d.dir, region+".db")}, c.args, more)
}

func (d *deployment) region(code int, want string, args ...string) {
	d.t.Helper()
	runCLI(d.t, code, want, slices.Concat([]string{"region"}, args, []string{"--context", d.file})...)
}

// payMore waits for n more committed payments.
func (l *load) payMore(n int) {
	l.d.t.Helper()
	goal := l.count() + n
	eventually(l.d.t, time.Minute, "payments continue", func() bool { return l.count() >= goal })
}

// total returns the net effect of a load that has ended.
func (l *load) total() map[string]int64 {
	total := map[string]int64{}
	for _, effects := range l.ok {
		for account, amount := range effects {
			total[account] += amount
		}
	}
	return total
}

// openAndCredit opens an account in west only, pays it, and returns the payment's effects.
func (d *deployment) openAndCredit(account string) map[string]int64 {
	d.t.Helper()
	resp, err := http.Post(d.wallet["west"]+"/accounts", "application/json", strings.NewReader(fmt.Sprintf(`{"id":%q,"balance":%d}`, account, deposit)))
	noError(d.t, err)
	noError(d.t, resp.Body.Close())
	d.opened += deposit
	payer, c := d.accounts.west[0], d.coord["west"].client()
	state := persist(d.t, time.Minute, func(ctx context.Context) (client.State, error) {
		return c.Execute(ctx, d.payment("credit-"+account, payer, payer, account, 7), client.Settled)
	})
	if !state.Committed() {
		d.t.Fatalf("the payment to %s did not commit: %v", account, state)
	}
	return map[string]int64{payer: -7, account: 7}
}

// postWithoutRecord posts a payment in west as if east had committed it and not replicated it, and adds its effects to paid.
func (d *deployment) postWithoutRecord(paid map[string]int64) client.Tx {
	d.t.Helper()
	from, to := d.accounts.west[1], d.accounts.west[2]
	payment := d.payment("lost", d.accounts.staying[0], from, to, 11)
	for _, op := range []string{"try", "confirm"} {
		for _, b := range payment.Branches {
			status, text, err := branchCall(d.wallet["west"]+"/wallet/"+b.ID+"/"+op, payment.Gid, b.ID, op, b.Payload, fences(payment.Gid, b.Account, d.epochs()))
			if err != nil || status != http.StatusOK {
				d.t.Fatal(op, status, text, err)
			}
		}
	}
	paid[from], paid[to] = paid[from]-11, paid[to]+11
	return payment
}

// repeatAndAccept repairs a lost transaction as the runbook says.
func (d *deployment) repeatAndAccept(lost client.Tx) {
	d.t.Helper()
	c := d.coord["west"].client()
	if state := persist(d.t, time.Minute, func(ctx context.Context) (client.State, error) { return c.Execute(ctx, lost, client.Settled) }); !state.Committed() {
		d.t.Fatalf("the repeated payment did not commit: %v", state)
	}
	for line := range strings.Lines(runCLI(d.t, 0, "", "drift", "list", "-o", "json", "--context", d.file)) {
		var f struct{ ID, Gid string }
		if strings.HasPrefix(line, "{") {
			noError(d.t, json.Unmarshal([]byte(line), &f))
		}
		if f.Gid != lost.Gid {
			continue
		}
		if out, err := d.lockstep("drift", "decide", f.ID, "--accept", "--reason", "repeated", "--context", d.file); err != nil {
			d.t.Logf("finding %s must have been closed by the scanner, because the repeat has a record: %s", f.ID, out)
			runCLI(d.t, 0, `"status": "repaired"`, "drift", "show", f.ID, "-o", "json", "--context", d.file)
		}
	}
}

func TestBackupDrill(t *testing.T) { backupDrill(t, false) }

func TestBackupDrillFromAnotherRegionsBackup(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	backupDrill(t, true)
}

// backupDrill wipes east, restores it and counts the money. A handover after the backup makes east's own backup unusable.
func backupDrill(t *testing.T, handOver bool) {
	t.Parallel()
	d := newDeployment(t)
	location := filepath.Join(t.TempDir(), "east")
	before := d.pay(2)
	before.payMore(40)
	runCLI(t, 1, "is not region east's", d.backupArgs("create", location, "east", "--participant-db", "wallet=sqlite:"+filepath.Join(d.dir, "west.db"))...)
	runCLI(t, 0, "participant-wallet.dump", d.backupArgs("create", location, "east")...)
	paid := d.openAndCredit("acct-after-backup")
	if handOver {
		d.region(0, "", d.move("handover", "east", "west")...)
	}
	before.payMore(40)
	before.end(time.Minute, paid)
	for account, amount := range before.total() {
		paid[account] += amount
	}

	lost := d.postWithoutRecord(paid)
	d.killRegion("east")
	d.wipe("east")
	runCLI(t, 1, "region east still owns", d.backupArgs("restore", location, "east")...)
	runCLI(t, 1, "region west answers", d.backupArgs("restore", location, "east", "--no-survivors")...)
	d.region(0, "", "failover", "--from", "east", "--to", "west", "--confirm-region", "east", "--plan", "any", "--fenced-by", "power", "--at-risk", "allow")
	restore := d.backupArgs("restore", location, "east")
	if handOver {
		runCLI(t, 1, "handed over slot 0 after the backup", restore...)
		location = filepath.Join(t.TempDir(), "west")
		runCLI(t, 0, "", d.backupArgs("create", location, "west")...)
		restore = d.backupArgs("restore", location, "east", "--seed")
	}
	runCLI(t, 0, "region recover", restore...)
	d.revive("east")
	after := d.payAs("after-", 2)
	d.region(1, "region abandon", "catch-up", "east")
	d.region(0, "", "settle", "--from", "east", "--confirm-region", "east", "--why", "drill")
	d.region(1, "D14", "catch-up", "east", "--wait", "1m")
	d.repeatAndAccept(lost)
	d.region(0, "region east is current", "catch-up", "east", "--wait", "1m")
	d.region(0, "", d.move("failback", "west", "east")...)

	// The restored region knows the outcomes from after the backup too.
	c := d.coord["east"].client()
	for gid := range before.ok {
		if state := persist(t, time.Minute, func(ctx context.Context) (client.State, error) { return c.Get(ctx, gid) }); !state.Committed() {
			t.Errorf("%s was committed before the restore, and is now %v", gid, state.GetPhase())
		}
	}
	after.payMore(40)
	after.end(time.Minute, paid)
	d.region(0, "", "verify")
}

func TestEveryRegionIsLostAndRestoredFromOneBackup(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	t.Parallel()
	d := newDeployment(t)
	kept := d.pay(2)
	kept.payMore(40)
	kept.end(time.Minute, nil)
	first, second := filepath.Join(t.TempDir(), "first"), filepath.Join(t.TempDir(), "second")
	runCLI(t, 0, "", d.backupArgs("create", first, "east")...)
	lost := d.payAs("lost-", 2)
	lost.payMore(40)
	lost.stop()
	lost.wg.Wait()
	for _, region := range regionNames {
		d.killRegion(region)
		d.wipe(region)
	}

	runCLI(t, 0, "LOST WINDOW", d.backupArgs("restore", first, "east", "--no-survivors")...)
	d.revive("east")
	runCLI(t, 0, "accept unknown gids", "journal", "accept-loss", "--admin-addr", d.coord["east"].addr.Admin)
	d.region(0, "", "failover", "--from", "west", "--to", "east", "--confirm-region", "west", "--plan", "any", "--fenced-by", "power", "--at-risk", "allow")
	runCLI(t, 0, "", d.backupArgs("create", second, "east")...)
	runCLI(t, 0, "region recover", d.backupArgs("restore", second, "west", "--seed")...)
	d.revive("west")
	d.region(0, "", "settle", "--from", "west", "--confirm-region", "west", "--why", "drill")
	d.region(0, "region west is current", "catch-up", "west", "--wait", "1m")
	d.region(0, "", "failback", "--from", "east", "--to", "west", "--slots", strconv.Itoa(slot.Of(d.accounts.west[0])), "--max-lag", "30s")
	after := d.payAs("after-", 2)
	after.payMore(40)
	after.end(time.Minute, kept.total())
}

func TestArbiterIsRestoredFromItsBackup(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	t.Parallel()
	d := newDeployment(t)
	location := filepath.Join(t.TempDir(), "arbiter")
	l := d.pay(2)
	l.payMore(40)
	runCLI(t, 0, "backup of the arbiter", "backup", "create", "arbiter", location, "--context", d.file)
	d.region(0, "", d.move("handover", "east", "west")...)
	d.arbiterOff()
	for _, member := range d.members {
		flag := func(name string) string { return member.cmd.Args[slices.Index(member.cmd.Args, name)+1] }
		restore := []string{"backup", "restore", "arbiter", location, "--name", flag("--name"), "--data-dir", flag("--data-dir"), "--cluster", flag("--cluster")}
		runCLI(t, 1, "is not empty", restore...)
		noError(t, os.RemoveAll(flag("--data-dir")))
		runCLI(t, 0, "LOST WINDOW", restore...)
	}
	d.arbiterOn()
	d.region(0, "", "restored")
	if active, _ := d.owners(d.arbiter()); active["west"] != movingSlots/2 {
		t.Errorf("the handover after the backup was lost: %v", active)
	}
	l.payMore(40)
	// Payments need no arbiter, so they do not show that the coordinators have reconnected to it.
	eventually(t, 20*time.Second, "the failback's preflight passes", func() bool {
		return d.tool(d.move("preflight", "west", "east")...).ended(time.Minute) == 0
	})
	d.region(0, "", d.move("failback", "west", "east")...)
	l.end(time.Minute, nil)
}

func TestRestoreWithoutSurvivorsDecidesNothingTwice(t *testing.T) {
	t.Parallel()
	dataDir := t.TempDir()
	c := start(t, "--embedded", "--data-dir", dataDir)
	checkStandaloneRestore(t, c, filepath.Join(t.TempDir(), "backup"), nil, func() { noError(t, os.RemoveAll(dataDir)) })
}

// checkStandaloneRestore backs up a single region, commits more, wipes the region and restores it.
func checkStandaloneRestore(t *testing.T, c *coordinator, location string, createFlags []string, wipe func()) {
	t.Helper()
	b, conn := newBank(t), c.client()
	command := func(verb string, flags ...string) []string {
		return slices.Concat([]string{"backup", verb, "region", location, "--admin-addr", c.addr.Admin}, flags, c.args)
	}
	execute := func(gid string) func(context.Context) (client.State, error) {
		return func(ctx context.Context) (client.State, error) {
			return conn.Execute(ctx, client.Tx{Gid: gid, Branches: b.branches()}, client.Finished)
		}
	}
	persist(t, time.Minute, execute("kept"))
	open := client.Tx{Gid: "open", Branches: b.branches(), Options: client.Options{Timeout: time.Hour}}
	for i := range open.Branches {
		open.Branches[i].Try = ""
		b.apply("open", open.Branches[i].ID, "try")
	}
	persist(t, time.Minute, func(ctx context.Context) (client.State, error) { return conn.Begin(ctx, open) })
	runCLI(t, 0, "journal.dump", command("create", createFlags...)...)
	runCLI(t, 1, "the location is not empty", command("create", createFlags...)...)
	persist(t, time.Minute, func(ctx context.Context) (client.State, error) { return conn.Commit(ctx, "open", client.Finished) })
	persist(t, time.Minute, execute("lost"))

	c.kill()
	runCLI(t, 1, "nothing was changed", command("restore")...)
	wipe()
	if out := runCLI(t, 0, "LOST WINDOW: from 20", command("restore")...); !strings.Contains(out, "1 undecided transactions") {
		t.Errorf("the open transaction is not reported:\n%s", out)
	}
	c.restart()
	conn = c.client()
	if state := persist(t, time.Minute, execute("kept")); !state.Committed() {
		t.Errorf("a transaction from before the backup is %v", state.GetPhase())
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if state, err := conn.Abort(ctx, "open", "retry", client.Decided); err == nil {
		t.Errorf("a transaction that committed after the backup was decided again: %v", state.GetPhase())
	}
	brief, cancelBrief := context.WithTimeout(ctx, 3*time.Second)
	defer cancelBrief()
	if state, err := execute("lost")(brief); err == nil {
		t.Errorf("a gid from the lost window ran again: %v", state.GetPhase())
	}
	runCLI(t, 1, "has lost", "journal", "check", "--admin-addr", c.addr.Admin)
	runCLI(t, 0, "open", "tx", "list", "--in-doubt", "--admin-addr", c.addr.Admin)
	runCLI(t, 0, "", "tx", "resolve", "open", "--commit", "--reason", "the bank confirmed it", "--admin-addr", c.addr.Admin)
	runCLI(t, 0, "", "journal", "accept-loss", "--admin-addr", c.addr.Admin)
	if state := persist(t, time.Minute, execute("new")); !state.Committed() {
		t.Errorf("a new transaction is %v", state.GetPhase())
	}
	for _, gid := range []string{"kept", "open", "lost", "new"} {
		b.audit(gid, true)
	}
}

func TestDamagedBackupIsRefusedBeforeAnythingIsWritten(t *testing.T) {
	t.Parallel()
	c, intact := embedded(t), filepath.Join(t.TempDir(), "backup")
	runCLI(t, 0, "", slices.Concat([]string{"backup", "create", "region", intact, "--admin-addr", c.addr.Admin}, c.args)...)
	runCLI(t, 0, "verified", "backup", "verify", intact)
	runCLI(t, 1, `belongs to region "local", not "east"`, slices.Concat([]string{"backup", "create", "region", t.TempDir(), "--admin-addr", c.addr.Admin, "--region", "east"}, c.args)...)
	runCLI(t, 2, "not of the arbiter", "backup", "restore", "arbiter", intact, "--name", "a", "--data-dir", t.TempDir(), "--cluster", "a=127.0.0.1:1")

	flip := func(content []byte) []byte { content[len(content)/2] ^= 1; return content }
	replace := func(old, with string) func([]byte) []byte {
		return func(content []byte) []byte { return []byte(strings.Replace(string(content), old, with, 1)) }
	}
	for _, damage := range []struct {
		file, want string
		change     func([]byte) []byte // nil deletes the file
	}{
		{"journal.dump", "journal.dump fails its checksum", flip},
		{"etcd.snapshot", "etcd.snapshot fails its checksum", flip},
		{"journal.dump", "has 100 bytes", func(content []byte) []byte { return content[:100] }},
		{"etcd.snapshot", "etcd.snapshot is missing", nil},
		{"manifest.json", "did not finish", nil},
		{"manifest.json", "manifest.json fails its checksum", replace(`"started":"2`, `"started":"3`)},
		{"manifest.json", "found format version 99", replace(`"version":1`, `"version":99`)},
	} {
		location, target := t.TempDir(), filepath.Join(t.TempDir(), "data")
		noError(t, os.CopyFS(location, os.DirFS(intact)))
		path := filepath.Join(location, damage.file)
		content, err := os.ReadFile(path)
		noError(t, err)
		noError(t, os.Remove(path))
		if damage.change != nil {
			noError(t, os.WriteFile(path, damage.change(content), 0o600))
		}
		runCLI(t, 1, damage.want, "backup", "verify", location)
		runCLI(t, 1, damage.want, "backup", "restore", "region", location, "--embedded", "--data-dir", target)
		if _, err := os.Stat(target); !os.IsNotExist(err) {
			t.Errorf("%s: the restore created %s", damage.want, target)
		}
	}
}
