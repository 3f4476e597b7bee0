package e2e

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/deploy/local"
)

// restoreBeside restores the arbiter and east to new addresses, and starts them. The region's restore must print want.
func (d *deployment) restoreBeside(backups, want string, flags ...string) *deployment {
	t, a := d.t, freeAddrs(d.t, 10)
	t.Helper()
	c := &deployment{t: t, dir: t.TempDir(), accounts: d.accounts, wallet: map[string]string{"east": "http://" + a[8]}}
	c.file = filepath.Join(c.dir, "regions.yaml")
	const region = "  %s: {grpc: [%q], admin: [%q], kafka: [%q]}\n"
	noError(t, os.WriteFile(c.file, fmt.Appendf(nil, "arbiter: [%s]\nregions:\n"+region+region, a[0], "east", a[2], "http://"+a[3], a[4], "west", a[5], "http://"+a[6], a[7]), 0o600))
	member := []string{"--name", "a", "--data-dir", filepath.Join(c.dir, "arbiter"), "--cluster", "a=" + a[1]}
	runCLI(t, 0, "", slices.Concat([]string{"backup", "restore", "arbiter", backups + "/arbiter"}, member, flags)...)
	startServer(t, filepath.Join(c.dir, "arbiter.log"), local.Arbiter(filepath.Join(c.dir, "arbiter"), local.Member{Name: "a", Client: a[0], Peer: a[1]}))
	east := &coordinator{t: t, dir: t.TempDir(), args: []string{"--embedded", "--data-dir", t.TempDir(), "--region", "east", "--regions-file", c.file}}
	east.addr.GRPC, east.addr.Admin, east.addr.HTTP = a[2], a[3], a[9]
	c.coord = map[string]*coordinator{"east": east}
	runCLI(t, 0, want, c.backupArgs("restore", backups+"/east", "east", append(flags, "--no-survivors")...)...)
	startServer(t, filepath.Join(c.dir, "broker.log"), local.Broker(filepath.Join(c.dir, "broker"), a[4]))
	startServer(t, filepath.Join(c.dir, "wallet.log"), local.Participants("wallet", "sqlite:"+filepath.Join(c.dir, "east.db"), a[8]))
	t.Cleanup(east.kill)
	east.restart()
	c.region(0, "", "restored", "--without", "west")
	runCLI(t, 0, "", "journal", "accept-loss", "--admin-addr", east.addr.Admin)
	return c
}

func (d *deployment) backUpArbiterAndEast() string {
	backups := d.t.TempDir()
	d.awaitOutput("region verify", true)
	runCLI(d.t, 0, "", "backup", "create", "arbiter", backups+"/arbiter", "--context", d.file)
	runCLI(d.t, 0, "", d.backupArgs("create", backups+"/east", "east")...)
	return backups
}

// wantNoCommit sends a transaction that must not commit for now.
func (c *coordinator) wantNoCommit(tx client.Tx) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 3*time.Second)
	defer cancel()
	if state, err := c.client().Execute(ctx, tx, client.Settled); err == nil && state.Committed() {
		c.t.Fatalf("%s has committed", tx.Gid)
	}
}

// Production is silent during the restore, so only its databases show that they are not the restored ones.
func TestARestoredDeploymentLeavesProductionAloneUntilATakeover(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	payer, payee := d.accounts.staying[1], d.accounts.staying[2]
	// The copy's scan asks only about transactions that its journal notes as applied.
	allApplied := regexp.MustCompile(` [1-9]\d* branches .*; 0 in flight`)
	eventually(t, time.Minute, "the first payments are applied", func() bool {
		out, err := d.lockstep("drift", "run", "--context", d.file)
		return err == nil && allApplied.MatchString(out)
	})
	backups := d.backUpArbiterAndEast()
	for _, c := range d.coord {
		c.kill()
	}
	restored := d.restoreBeside(backups, "NEW ADDRESSES")
	removeOrigin(t, backups+"/east")
	runCLI(t, 1, "this deployment replaces it", d.backupArgs("restore", backups+"/east", "east", "--no-survivors", "--dry-run")...) // Its stores are not empty.
	for _, c := range d.coord {
		c.restart()
	}
	restored.coord["east"].wantNoCommit(d.payment("staging", d.accounts.staying[3], d.accounts.staying[3], payee, 50))
	restored.awaitOutput("region status", true, "next: lockstep backup take-over --address "+d.wallet["east"])
	out, err := restored.lockstep("drift", "run", "--context", restored.file, "--without", "west", "--reason", "staging")
	if !strings.Contains(out, "nothing was sent") {
		t.Errorf("a command in the copy was not stopped: %v: %s", err, out)
	}
	d.wantOutcome("east", d.payment("production", payer, payer, payee, 7), true)
	d.awaitOutput("region verify", true)
	if got := d.money("east", payee); got != deposit+7 {
		t.Fatalf("production's payee has %d", got)
	}

	runCLI(t, 0, "may now call", "backup", "take-over", "--all", "--reason", "INC-7", "--context", restored.file)
	restored.region(0, "every participant (reason: INC-7)", "history")
	restored.wantOutcome("east", d.payment("taken", payer, payer, payee, 1), true)
	d.coord["east"].wantNoCommit(d.payment("displaced", payer, payer, payee, 1))
	d.awaitOutput("region status", true, "ahead of the arbiter", "next: lockstep region restored")
}

func TestACopyServesOnItsOwnDatabases(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	payer, payee := d.accounts.staying[1], d.accounts.west[1]
	staging := d.restoreBeside(d.backUpArbiterAndEast(), "COPY", "--as-copy", "staging")
	staging.awaitOutput("participant set wallet --endpoint east="+staging.wallet["east"], true)
	staging.region(0, "", "failover", "--from", "west", "--to", "east", "--confirm-region", "west", "--plan", "any", "--fenced-by", "power", "--at-risk", "allow")
	staging.region(0, "", "abandon", "--from", "west", "--confirm-region", "west", "--reason", "staging")
	staging.wantOutcome("east", d.payment("same", payer, payer, payee, 50), true)
	d.wantOutcome("east", d.payment("same", payer, payer, payee, 7), true)
	if copied, original := staging.money("east", payer), d.money("east", payer); copied != deposit-50 || original != deposit-7 {
		t.Errorf("the payer has %d in the copy and %d in production", copied, original)
	}
	if status := staging.coord["east"].get("/v1/region/status"); !strings.Contains(status, `-staging"`) {
		t.Errorf("the copy has no ID of its own: %s", status)
	}
}

// removeOrigin makes a backup look like an older release's.
func removeOrigin(t *testing.T, location string) {
	path := filepath.Join(location, "manifest.json")
	stored, err := os.ReadFile(path)
	noError(t, err)
	var envelope struct {
		Version  int                        `json:"version"`
		SHA256   string                     `json:"sha256"`
		Manifest map[string]json.RawMessage `json:"manifest"`
	}
	noError(t, json.Unmarshal(stored, &envelope))
	if envelope.Manifest["origin"] == nil {
		t.Fatalf("the manifest has no origin: %s", stored)
	}
	delete(envelope.Manifest, "origin")
	manifest, err := json.Marshal(envelope.Manifest)
	noError(t, err)
	envelope.SHA256 = fmt.Sprintf("%x", sha256.Sum256(manifest))
	stored, err = json.Marshal(envelope)
	noError(t, err)
	noError(t, os.WriteFile(path, stored, 0o600))
}

func TestASingleRegionThatIsRestoredBesideItsOriginalIsACopy(t *testing.T) {
	t.Parallel()
	original, b := start(t, "--embedded", "--data-dir", t.TempDir()), newBank(t)
	location, stores := filepath.Join(t.TempDir(), "backup"), []string{"--embedded", "--data-dir", t.TempDir()}
	runCLI(t, 0, "", slices.Concat([]string{"backup", "create", "region", location, "--admin-addr", original.addr.Admin}, original.args)...)
	dryRun := slices.Concat([]string{"backup", "restore", "region", location, "--dry-run"}, stores)
	runCLI(t, 0, "the original deployment still serves", dryRun...)
	removeOrigin(t, location)
	runCLI(t, 0, "the original deployment still serves", slices.Concat([]string{"backup", "restore", "region", location}, stores)...)
	copied := start(t, stores...)
	runCLI(t, 0, "", "journal", "accept-loss", "--admin-addr", copied.addr.Admin)
	copied.signal(syscall.SIGTERM)
	<-copied.done
	copied.restart()
	copied.wantNoCommit(client.Tx{Gid: "confined", Branches: b.branches()})
	address, err := url.Parse(b.branches()[0].Try)
	noError(t, err)
	runCLI(t, 0, "", "backup", "take-over", "--address", "http://"+address.Host, "--reason", "its own", "--admin-addr", copied.addr.Admin)
	(&deployment{t: t, coord: map[string]*coordinator{"": copied}}).wantOutcome("", client.Tx{Gid: "permitted", Branches: b.branches()}, true)
}

func TestSilenceDoesNotLetAGuardedBackupReplaceItsOriginal(t *testing.T) {
	t.Parallel()
	original, location := start(t, "--embedded", "--data-dir", t.TempDir()), filepath.Join(t.TempDir(), "backup")
	runCLI(t, 0, "", slices.Concat([]string{"backup", "create", "region", location, "--guard-restore", "--admin-addr", original.addr.Admin}, original.args)...)
	restore := []string{"backup", "restore", "region", location, "--embedded", "--data-dir", t.TempDir()}
	runCLI(t, 1, "still serves; nothing was changed", append(restore, "--original-lost")...)
	original.kill()
	runCLI(t, 1, "or --original-lost after a disaster; nothing was changed", restore...)
	runCLI(t, 0, "COPY", append(restore, "--as-copy", "drill", "--dry-run")...)
	runCLI(t, 0, "this deployment replaces it", append(restore, "--original-lost")...)
}
