package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// describeRegion adds a region to the regions file, and returns a function that starts its broker and wallet.
func (d *deployment) describeRegion(name string) (startServices func()) {
	a := freeAddrs(d.t, 5)
	text, err := os.ReadFile(d.file)
	noError(d.t, err)
	noError(d.t, os.WriteFile(d.file, fmt.Appendf(text, "  %s: {grpc: [%q], admin: [%q], kafka: [%q]}\n", name, a[0], "http://"+a[1], a[2]), 0o600))
	c := &coordinator{t: d.t, dir: d.t.TempDir(), args: []string{"--embedded", "--data-dir", d.t.TempDir(), "--region", name, "--regions-file", d.file}}
	c.addr.GRPC, c.addr.Admin, c.addr.HTTP = a[0], a[1], a[4]
	d.t.Cleanup(c.kill)
	d.coord[name], d.wallet[name] = c, "http://"+a[3]
	return func() {
		d.broker[name] = startServer(d.t, filepath.Join(d.dir, "broker-"+name), local.Broker(filepath.Join(d.dir, "b"+name), a[2]))
		d.purse[name] = startServer(d.t, filepath.Join(d.dir, "wallet-"+name), local.Participants("wallet", "sqlite:"+filepath.Join(d.dir, name+".db"), a[3]))
		eventually(d.t, time.Minute, "the wallet answers", func() bool {
			resp, err := http.Get(d.wallet[name] + "/healthz")
			return err == nil && resp.Body.Close() == nil
		})
	}
}

// runbook returns the arguments of each command in a runbook's code blocks. It replaces the examples, which are given in pairs.
func (d *deployment) runbook(page string, count int, examples ...string) (commands [][]string) {
	d.t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", "runbooks", page+".md"))
	noError(d.t, err)
	replacer := strings.NewReplacer(append(examples, "FILE", d.file)...)
	for line := range strings.Lines(string(text)) {
		if args, ok := strings.CutPrefix(strings.TrimSpace(line), "lockstep "); ok {
			commands = append(commands, strings.Fields(replacer.Replace(args)))
		}
	}
	if len(commands) != count {
		d.t.Fatalf("%s has %d commands, and the test runs %d", page, len(commands), count)
	}
	return commands
}

// addRegion runs a region add command, and starts the region's coordinator when the command says so.
func (d *deployment) addRegion(name string, args ...string) {
	d.t.Helper()
	add := startChild(d.t, filepath.Join(d.dir, "add-"+name), program, args...)
	eventually(d.t, time.Minute, "the region is registered", func() bool {
		return strings.Contains(add.text(), "start its coordinators") || strings.Contains(add.text(), "lockstep:")
	})
	if strings.Contains(add.text(), "lockstep:") {
		d.t.Fatal(add.text())
	}
	d.coord[name].restart()
	if code := add.ended(3 * time.Minute); code != 0 || !strings.Contains(add.text(), "applied all") {
		d.t.Fatalf("region add ended with %d:\n%s\n%s", code, add.text(), tail(d.coord[name].log()))
	}
	d.t.Log(add.text())
	d.names = append(slices.Clone(d.names), name)
}

func (d *deployment) withJournal(region string, use func(*journal.Journal)) {
	args := d.coord[region].args
	j, err := journal.Open(d.t.Context(), "sqlite:"+filepath.Join(args[slices.Index(args, "--data-dir")+1], "journal.db"))
	noError(d.t, err)
	use(j)
	noError(d.t, j.Close())
}

// East and west are never restarted, and every payment must commit.
func TestRegionsAreAddedAndRemovedUnderLoad(t *testing.T) {
	if testing.Short() {
		t.Skip("long")
	}
	t.Parallel()
	d := newDeployment(t)
	l := d.pay(1)
	l.payMore(50)
	firstPaid := time.Now()

	t.Log("north copies the whole history, owns slots for a while, and leaves")
	d.describeRegion("north")()
	d.region(2, "needs an endpoint", "add", "north")
	d.region(2, "needs its own database", "add", "north", "--endpoint", "wallet="+d.wallet["east"])
	d.addRegion("north", "region", "add", "north", "--endpoint", "wallet="+d.wallet["north"], "--context", d.file)
	d.region(0, "", d.move("handover", "east", "north")...)
	l.payMore(50)
	d.region(1, "still owns 32 slots", "remove", "north", "--confirm-region", "north")
	remove := d.runbook("remove-region", 2)
	runCLI(t, 0, "", append(remove[0], "--max-lag", "30s")...)
	d.region(1, "--confirm-region", "remove", "north")
	runCLI(t, 0, "north was removed", remove[1]...)
	eventually(t, time.Minute, "north's coordinator stops", func() bool { return strings.Contains(d.coord["north"].log(), "it was removed") })
	d.killRegion("north")
	d.names = regionNames
	d.region(2, "cannot be used again", d.move("handover", "east", "north")...)
	d.region(2, "cannot be used again", "add", "north")
	d.region(0, "", "verify")
	d.withJournal("east", func(j *journal.Journal) {
		eventually(t, time.Minute, "trimming no longer waits for north", func() bool {
			acknowledged, err := j.Acknowledged(t.Context(), 1)
			return err == nil && len(acknowledged) == 1
		})
	})

	t.Log("once the history is trimmed, south starts from a backup of west")
	// A recovery allows a minute for the difference between clocks. The scans below take a missing body for damage, and read less far back.
	const keepFinished = 70 * time.Second
	time.Sleep(time.Until(firstPaid.Add(keepFinished)))
	for _, region := range regionNames {
		d.withJournal(region, func(j *journal.Journal) {
			trimmed, err := j.Trim(t.Context(), firstPaid.UnixMilli(), 0, 1_000_000)
			if err != nil || trimmed == 0 {
				t.Fatalf("%s trimmed %d rows: %v", region, trimmed, err)
			}
		})
	}
	location := filepath.Join(t.TempDir(), "west")
	startSouth := d.describeRegion("south")
	add := d.runbook("add-region", 5, "/backups/seed", location,
		"--config west.yaml", strings.Join(d.coord["west"].args, " ")+" --admin-addr "+d.coord["west"].addr.Admin,
		"--config north.yaml", strings.Join(d.coord["south"].args, " "),
		"postgres://backup@west-db/wallet", "sqlite:"+filepath.Join(d.dir, "west.db"),
		"postgres://owner@north-db/wallet", "sqlite:"+filepath.Join(d.dir, "south.db"),
		"https://wallet.north.example", d.wallet["south"], "north", "south")
	runCLI(t, 0, "", add[0]...)
	late := d.openAndCredit("acct-after-backup")
	d.region(1, "--seed", "add", "south", "--endpoint", "wallet="+d.wallet["south"])
	runCLI(t, 2, "add --seed", d.backupArgs("restore", location, "south")...)
	runCLI(t, 0, "restored as a replica", add[1]...)
	startSouth()
	d.addRegion("south", add[2]...)
	runCLI(t, 0, "", append(add[3], "--max-lag", "30s")...)
	runCLI(t, 0, "", add[4]...)
	d.region(0, "", "handover", "--from", "west", "--to", "south", "--slots", fmt.Sprint(slot.Of(d.accounts.west[1])), "--max-lag", "30s")
	l.payMore(50)
	l.end(time.Minute, late)
	runCLI(t, 0, "", "drift", "verify", "--since", "10s", "--context", d.file)
}
