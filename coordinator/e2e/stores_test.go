package e2e

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/region/slot"
)

func (c *coordinator) dataDir() string { return c.args[slices.Index(c.args, "--data-dir")+1] }

// get returns the body of an admin route, or the error's text.
func (c *coordinator) get(path string) string {
	response, err := http.Get("http://" + c.addr.Admin + path)
	if err != nil {
		return err.Error()
	}
	body, err := io.ReadAll(response.Body)
	if closeErr := response.Body.Close(); err != nil || closeErr != nil {
		return "unreadable"
	}
	return string(body)
}

// copyStores returns a copy of a coordinator's etcd and journal, as a volume snapshot would make it.
func (c *coordinator) copyStores() string {
	c.t.Helper()
	to := c.t.TempDir()
	c.signal(syscall.SIGSTOP)
	defer c.signal(syscall.SIGCONT)
	noError(c.t, os.CopyFS(to, os.DirFS(c.dataDir())))
	return to
}

// on returns a stopped coordinator with the same flags and addresses, and another data directory.
func (c *coordinator) on(dataDir string) *coordinator {
	other := &coordinator{t: c.t, dir: c.t.TempDir(), addr: c.addr, args: slices.Clone(c.args)}
	other.args[slices.Index(c.args, "--data-dir")+1] = dataDir
	c.t.Cleanup(other.kill)
	return other
}

// startRefused starts a coordinator, and waits until it names a cause for serving nothing.
func (c *coordinator) startRefused(cause string) {
	c.t.Helper()
	c.launch(filepath.Join(c.dir, "addr.json"))
	c.awaitRefusal(cause, true)
}

func (c *coordinator) awaitRefusal(cause string, neverReady bool) {
	c.t.Helper()
	eventually(c.t, time.Minute, "the coordinator is refused", func() bool {
		got := c.get("/readyz")
		refused := strings.Contains(got, "stores-refused.md")
		if neverReady && got == "ready\n" || refused && !regexp.MustCompile(cause).MatchString(got) {
			c.t.Fatalf("/readyz says %q, want the cause %q", got, cause)
		}
		return refused
	})
}

// wantInOrder requires that the last occurrence of first precedes second.
func wantInOrder(t *testing.T, out, first, second string) {
	t.Helper()
	if i := strings.LastIndex(out, first); i < 0 || !strings.Contains(out[i:], second) {
		t.Errorf("want %q and then %q in:\n%s", first, second, out)
	}
}

func TestOutdatedStoresServeNothingUntilTheRegionIsRecovered(t *testing.T) {
	t.Parallel()
	p := newPaymentRegions(t, newDeployment(t))
	east := p.coord["east"]
	p.payIn("east", "before the snapshot", 100)
	snapshot := east.copyStores()

	for dir, cause := range map[string]string{t.TempDir(): "its etcd is empty", east.copyStores(): "duplicate|a backup or a copy"} {
		second, addrs := east.on(dir), freeAddrs(t, 3)
		second.addr.HTTP, second.addr.GRPC, second.addr.Admin = addrs[0], addrs[1], addrs[2]
		second.startRefused(cause)
		p.awaitOutput("region status", true, second.addr.Admin+" serves nothing")
		second.kill()
	}
	p.payIn("east", "beside the duplicates", 200)
	// The snapshot lacks this slot's seal, and no failover will supply another.
	p.succeed("region", "handover", "--from", "east", "--to", "west", "--slots", strconv.Itoa(slot.Of(p.accounts.staying[0])), "--max-lag", "1m")
	p.wantOutcome("west", p.payment("after the handover", p.accounts.staying[0], p.accounts.west[0], p.accounts.west[1], 1), true)
	p.awaitSpent(300)
	p.awaitReplicated("east")

	east.kill()
	empty := east.on(t.TempDir())
	empty.startRefused("its etcd is empty")
	empty.kill()
	p.coord["west"].kill()
	<-east.on(p.coord["west"].dataDir()).launch(filepath.Join(t.TempDir(), "addr.json"))
	p.coord["west"].restart()
	p.awaitOutput("region status", true, "refused its stores", `etcd belongs to region "west"`)
	east.restart() // The refused stores have not displaced the right ones.
	p.broker["east"].kill()
	unreplicated := p.payIn("east", "unreplicated", 400)
	p.awaitSpent(700, "east")
	east.kill()
	p.broker["east"] = startChild(t, p.broker["east"].log, program, p.broker["east"].cmd.Args[1:]...)

	p.coord["east"] = east.on(snapshot)
	p.coord["east"].startRefused("older than what the region has acknowledged")
	for _, region := range regionNames {
		p.api[region].must("POST", "/v1/payments", p.order("during the outage", 800), 503)
	}
	response, err := http.Post("http://"+east.addr.HTTP+"/api/dtmsvr/submit", "application/json", strings.NewReader("{}"))
	noError(t, err)
	if noError(t, response.Body.Close()); response.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("a DTM client got %s", response.Status)
	}
	p.awaitOutput("region status", true, "older than what the region has acknowledged", "docs/runbooks/stores-refused.md", "region recover east")

	p.recoverRegion(1, "nothing was given up", "east")
	p.recoverRegion(1, "no transactions to give up", "west", "--disks-lost", "--confirm-region", "west")

	// The recovery is interrupted before it has replayed the lost payment.
	p.failCalls("west", "NEW.gid = '"+unreplicated.Gid+"'")
	interrupted := p.tool("recover", "east", "--reason", "INC-1", "--disks-lost", "--confirm-region", "east")
	defer func() { t.Log(interrupted.text()) }()
	eventually(t, 2*time.Minute, "the recovery has found the lost payment, or has failed", func() bool {
		return strings.Contains(interrupted.text(), "lost transaction "+unreplicated.Gid) || strings.Contains(interrupted.text(), "lockstep: ")
	})
	interrupted.kill()
	p.west.must("POST", "/v1/payments", p.order("overdraft", openingBalance-300), 503)
	p.failCalls("west", "")
	out := p.recoverRegion(0, "Slots: 511 of 1024", "east", "--disks-lost", "--confirm-region", "east")
	t.Log(out)
	wantInOrder(t, out, "replayed "+unreplicated.Gid, "lifting the at-risk policy")
	p.awaitSpent(700)
	p.payIn("east", "unreplicated", 400)
	p.payIn("east", "during the outage", 800)
	p.awaitSpent(1500)
	p.succeed("drift", "verify")
}

func TestAnEtcdMayMoveOnlyAfterAnOrderlyStop(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	east := d.coord["east"]
	east.args = append(east.args, "--refuse-moved-etcd")
	startOnCopy := func(start func(*coordinator)) *coordinator {
		dir := t.TempDir()
		noError(t, os.CopyFS(dir, os.DirFS(east.dataDir())))
		copied := east.on(dir)
		start(copied)
		return copied
	}
	east.kill()
	startOnCopy(func(c *coordinator) { c.startRefused("the original may still serve") }).kill()
	east.restart()
	east.signal(syscall.SIGTERM)
	<-east.done
	east = startOnCopy((*coordinator).restart)

	// After a crash, an operator must confirm the move.
	d.region(1, "nothing was changed", "confirm-moved", "east", "--reason", "too early")
	d.awaitOutput("region confirm-moved east --reason early", false, "no running coordinator") // The first copy's refusal has expired.
	east.kill()
	confirmed := startOnCopy(func(c *coordinator) { c.startRefused("the original may still serve") })
	d.awaitOutput("region status", true, "next: lockstep region confirm-moved east")
	d.region(0, "serves on the moved etcd", "confirm-moved", "east", "--reason", "INC-4")
	d.region(0, "INC-4", "history")
	confirmed.kill()
	east.startRefused("older than")
}

// The fork is made as an earlier release would make it: the arbiter knows no stores, and west is down.
func TestAForkIsFoundAndOneCommandEndsIt(t *testing.T) {
	t.Parallel()
	d := newDeployment(t)
	payer, payee := d.accounts.staying[1], d.accounts.staying[2]
	pay := func(name, at string, amount int) {
		t.Helper()
		(&activeShops{deployment: d}).wantOutcome("east", d.payment(name, at, payer, payee, amount), true)
	}
	// The new branch becomes shorter than the old one in the first slot, as long in the second, and longer in the third.
	slots := d.accounts.staying[3:6]
	for i, at := range []string{slots[0], slots[0], slots[1], slots[2]} {
		pay("old"+string(rune('a'+i)), at, 1)
	}
	(&paymentRegions{activeShops: &activeShops{deployment: d}}).awaitReplicated("east")
	d.coord["east"].kill()
	d.coord["west"].kill()
	arbiter := d.arbiter()
	row, err := arbiter.Get(t.Context(), "stores", "east/0")
	noError(t, err)
	noError(t, arbiter.Delete(t.Context(), "stores", "east/0", row.Rev))

	d.coord["east"] = d.coord["east"].on(t.TempDir())
	d.coord["east"].restart()
	for i, at := range []string{slots[0], slots[1], slots[2], slots[2], payer} {
		pay("new"+string(rune('a'+i)), at, 10)
	}
	eventually(t, time.Minute, "east has published the fork", func() bool {
		return strings.Contains(d.coord["east"].get("/v1/region/status"), `"open":0,"unpublished":0`)
	})
	d.coord["west"].restart()
	d.coord["east"].awaitRefusal("has forked|older than", false)
	d.awaitOutput("region status", true, "serves nothing")

	out := d.recoverRegion(0, "region east has recovered", "east", "--disks-lost", "--confirm-region", "east")
	t.Log(out)
	wantInOrder(t, out, "divergent transactions", "lifting the at-risk policy")
	for _, at := range slots {
		pay("after", at, 100)
	}
	pay("newa", slots[0], 10)
	pay("olda", slots[0], 1)
	d.level(time.Minute)
	if got := d.money("west", payer); got != deposit-354 {
		t.Errorf("the payer has %d, want %d", got, deposit-354)
	}
	d.region(0, "", "verify")
	runCLI(t, 0, "", "drift", "verify", "--context", d.file)
}
