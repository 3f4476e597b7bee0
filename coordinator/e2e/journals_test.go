//go:build servers

package e2e

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/survival"
)

func twoJournals(t *testing.T) string { return newPostgresDatabase(t) + "," + newPostgresDatabase(t) }

func (d *shardedDeployment) journals() []string { return strings.Split(d.journal, ",") }

// emptyDatabases first ends the sessions of killed processes. The server still runs their last statements, which can deadlock with the drop.
func emptyDatabases(t *testing.T, addresses ...string) {
	const endSessions = "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()"
	for _, address := range addresses {
		execSQL(t, address, endSessions, "DROP SCHEMA IF EXISTS public, dtm_barrier CASCADE", "CREATE SCHEMA public")
	}
}

func emptyClusters(t *testing.T, clusters ...*etcdCluster) {
	for _, c := range clusters {
		member := c.members[0]
		member.kill()
		noError(t, os.RemoveAll(member.cmd.Args[slices.Index(member.cmd.Args, "--data-dir")+1]))
		c.restart(0)
	}
}

func (d *shardedDeployment) killEast() {
	d.second.kill()
	d.killRegion("east")
}

func (d *shardedDeployment) reviveEast() {
	d.revive("east")
	d.second.restart()
}

// wantListed pages through east's transactions.
func (d *shardedDeployment) wantListed(l *load) {
	missing, c := maps.Clone(l.ok), d.coord["east"].client()
	for cursor, isFirst := "", true; isFirst || cursor != ""; isFirst = false {
		page, next, err := c.List(d.t.Context(), &apipb.ListRequest{PageSize: 17, PageToken: cursor})
		noError(d.t, err)
		for _, tx := range page {
			delete(missing, tx.GetGid())
		}
		cursor = next
	}
	if len(missing) > 0 {
		d.t.Errorf("east does not list %d of %d payments", len(missing), len(l.ok))
	}
}

// splitJournal follows the procedure in docs/scaling.md. East keeps most of its slots, as a single region would.
func (d *shardedDeployment) splitJournal() {
	t, east, old := d.t, d.coord["east"], d.journal
	d.journal = twoJournals(t)
	args := append(shardArgs(d.journal, 0, d.etcd[0]), "--region", "east", "--regions-file", d.file)
	split := []string{"journal", "split", "--from", old, "--to", d.journals()[0], "--to", d.journals()[1]}
	wantServeRefused(t, "use lockstep journal split", args...)
	runCLI(t, 1, "a coordinator is using the journal", split...)
	d.run("handover", "--from", "east", "--to", "west", "--max-lag", "30s", "--slots", d.usedSlots())
	east.kill()
	runCLI(t, 0, "the journal is split", split...)
	d.transfer("west", "meanwhile", 1)
	wantServeRefused(t, "was retired", east.args...)
	east.args = args
	east.restart()
	runCLI(t, 0, "No loss", "journal", "check", "--admin-addr", east.addr.Admin)
	d.run("failback", "--from", "west", "--to", "east", "--slots", d.usedSlots(), "--max-lag", "30s")
}

func (d *shardedDeployment) loseJournal(lost int) {
	t, east, name := d.t, d.coord["east"], fmt.Sprint("journal database ", lost)
	d.setReachable(d.journals()[lost], false)
	d.awaitOutput("region status", true, name)
	runCLI(t, 1, name+" connection", append([]string{"doctor"}, east.args...)...)
	for _, round := range []string{"down", "restarted"} {
		if round == "restarted" {
			east.kill()
			east.restart() // This waits for readiness.
		}
		ids := d.eastIn(lost)
		_, beginErr := east.client().Execute(t.Context(), d.payment("refused", ids[0], ids[0], ids[1], 7), client.Settled)
		_, _, listErr := east.client().List(t.Context(), &apipb.ListRequest{PageSize: 1000})
		for _, err := range []error{beginErr, listErr} {
			if err == nil || !client.Retryable(err) || !strings.Contains(err.Error(), name) {
				t.Fatalf("%s: got %v, want a retryable error with %q", round, err, name)
			}
		}
		d.transfer("east", round, 1-lost)
		d.level(time.Minute)
	}
	d.awaitOutput("drift verify", false, name)
	d.setReachable(d.journals()[lost], true)
	d.transfer("east", "refused", lost)
}

func TestAJournalIsSplitAndOneDatabaseStopsOnlyItsSlots(t *testing.T) {
	t.Parallel()
	d := newShardedDeployment(t, 1)
	l := d.pay(1)
	l.payMore(40)
	l.end(time.Minute, d.more)
	d.splitJournal()
	d.loseJournal(0)
	l.exact(l.ok, d.more, time.Minute)

	gid := "{" + d.eastIn(1)[0] + "}meanwhile"
	execSQL(t, d.journals()[1], "DELETE FROM lockstep_journal WHERE gid = '"+gid+"'")
	d.awaitOutput("drift verify", false, gid)
	d.repairDrift()
	l.ok[gid] = nil
	d.wantListed(l)
	d.awaitOutput("region verify", true)
}

func TestARegionWithTwoOfEachStoreIsRestored(t *testing.T) {
	t.Parallel()
	d := shardedDeploymentOn(t, twoJournals(t), 2)
	location := filepath.Join(t.TempDir(), "east")
	backup := func(verb, journal string) []string {
		return append([]string{"backup", verb, "region", location, "--region", "east", "--regions-file", d.file,
			"--participant-db", "wallet.0=" + d.databases[0], "--participant-db", "wallet.1=" + d.databases[1]}, shardArgs(journal, 0, d.etcd...)...)
	}
	runCLI(t, 1, "created as number 0 of 2", backup("create", d.journals()[0])...)
	l := d.pay(1)
	l.payMore(20)
	runCLI(t, 0, "journal-1.dump", backup("create", d.journal)...)
	l.payMore(20)
	l.end(time.Minute, d.more)

	d.wantNoListWithoutCluster1()
	d.killEast()
	emptyDatabases(t, append(d.journals(), d.databases...)...)
	emptyClusters(t, d.etcd...)
	d.region(0, "", "failover", "--from", "east", "--to", "west", "--confirm-region", "east", "--plan", "any", "--fenced-by", "power", "--at-risk", "allow")
	runCLI(t, 1, "the backup has 2 journal databases", backup("restore", d.journals()[0])...)
	runCLI(t, 0, "region recover", backup("restore", d.journal)...)
	d.reviveEast()
	d.recoverRegion(0, "has recovered", "east", "--disks-lost", "--confirm-region", "east")
	d.transfer("east", "restored", 0)
	d.transfer("east", "restored", 1)
	l.exact(l.ok, d.more, time.Minute)
	d.wantListed(l)

	d.killRegion("west")
	d.region(0, "", "failover", "--from", "west", "--to", "east", "--confirm-region", "west", "--plan", "any", "--fenced-by", "power", "--at-risk", "allow")
	location = filepath.Join(t.TempDir(), "seed")
	runCLI(t, 0, "", backup("create", d.journal)...)
	d.seedWest(location, len(l.ok))
	d.transfer("west", "seeded", 0)
	d.transfer("west", "seeded", 1)
	l.exact(l.ok, d.more, time.Minute)
}

// wantNoListWithoutCluster1 empties that cluster while east owns its slots.
func (d *shardedDeployment) wantNoListWithoutCluster1() {
	d.second.kill()
	emptyClusters(d.t, d.etcd[1])
	d.second.launch(filepath.Join(d.t.TempDir(), "addr.json"))
	d.awaitOutput("region status", true, "its etcd is empty")
	east := d.coord["east"]
	east.kill()
	east.restart() // A start probes every cluster.
	if _, _, err := east.client().List(d.t.Context(), &apipb.ListRequest{PageSize: 1000}); err == nil || !strings.Contains(err.Error(), "etcd cluster 1") {
		d.t.Errorf("a list without the lost cluster's transactions: %v", err)
	}
}

// seedWest restores east's backup into new stores for west: one etcd, two journal databases and two wallet databases.
func (d *shardedDeployment) seedWest(location string, payments int) {
	t, west, journal := d.t, d.coord["west"], twoJournals(d.t)
	west.args = []string{"--embedded", "--data-dir", t.TempDir(), "--journal-databases", journal, "--region", "west", "--regions-file", d.file}
	restore, wallet := append([]string{"backup", "restore", "region", location, "--seed"}, west.args...), d.purse["west"].cmd.Args
	for i := range d.databases {
		at := slices.IndexFunc(wallet, func(arg string) bool { return strings.HasPrefix(arg, "sqlite:") })
		wallet[at] = newPostgresDatabase(t)
		restore = append(restore, "--participant-db", fmt.Sprintf("wallet.%d=%s", i, wallet[at]))
	}
	runCLI(t, 0, "region recover", restore...)
	first, second, _ := strings.Cut(journal, ",")
	if rows := finishedRows(t, first) + finishedRows(t, second); rows < payments {
		t.Errorf("the seed has %d rows for %d payments", rows, payments)
	}
	d.revive("west")
	d.recoverRegion(0, "has recovered", "west", "--disks-lost", "--confirm-region", "west")
}

func TestASingleRegionWithTwoOfEachStoreIsRestored(t *testing.T) {
	t.Parallel()
	r := &shardedRegion{t: t, journal: twoJournals(t), etcd: []*etcdCluster{startEtcdMember(t), startEtcdMember(t)}, bank: newBank(t)}
	for i := range r.etcd {
		r.coord = append(r.coord, start(t, shardArgs(r.journal, i, r.etcd...)...))
		r.commit(i, idInShard("kept", i))
	}
	journals, location := strings.Split(r.journal, ","), filepath.Join(t.TempDir(), "backup")
	eventually(t, time.Minute, "both databases have a row", func() bool { return finishedRows(t, journals[0])*finishedRows(t, journals[1]) > 0 })
	runCLI(t, 0, "etcd-1.snapshot", append([]string{"backup", "create", "region", location}, r.coord[0].args...)...)
	if manifest, err := os.ReadFile(filepath.Join(location, "manifest.json")); err != nil || !strings.Contains(string(manifest), `"version":3`) {
		t.Errorf("an older release would accept %.40s: %v", manifest, err)
	}
	for i, c := range r.coord {
		r.commit(i, idInShard("lost", i))
		c.kill()
	}
	emptyDatabases(t, journals[0]) // An interrupted restore leaves this state too.
	wantServeRefused(t, "journal database 0 is empty", r.coord[0].args...)
	emptyDatabases(t, journals...)
	emptyClusters(t, r.etcd...)
	runCLI(t, 0, "LOST WINDOW", append([]string{"backup", "restore", "region", location}, r.coord[0].args...)...)
	for i, c := range r.coord {
		c.restart()
		r.commit(i, idInShard("kept", i))
		if _, err := r.execute(t.Context(), c.client(), idInShard("lost", i)); err == nil || !strings.Contains(err.Error(), "has lost") {
			t.Errorf("a gid from the lost window in cluster %d: %v", i, err)
		}
	}
	runCLI(t, 0, "", "journal", "accept-loss", "--admin-addr", r.coord[0].addr.Admin)
	r.commit(0, idInShard("new", 0))
	r.commit(0, idInShard("new", 1))
}

func TestARegionWithTwoOfEachStoreRejoins(t *testing.T) {
	t.Parallel()
	d := shardedDeploymentOn(t, newPostgresDatabase(t), 2, surviveFlags...)
	s, east, older := survivorOf(t, d.deployment), d.coord["east"], newPostgresDatabase(t)
	d.coord["west"].kill() // It must read the address of east's second coordinator.
	d.coord["west"].restart()
	s.awaitProtected()
	l := s.pay(1)
	l.payMore(20)
	s.finish(l)
	const server = "LOCKSTEP_TEST_POSTGRES_URL"
	awaitFailover := func() {
		s.await("west has all slots", func(_ survival.Roster, owners *slot.Map) bool { return activeSlots(owners)["west"] == slot.Count })
	}
	kept := d.keepFewSlotsInEast()
	wantRejoined := func(name string) {
		s.awaitProtectedWith(func(region string) int { return map[string]int{"east": kept, "west": slot.Count - kept}[region] })
		d.transfer("east", name, 0)
		d.transfer("east", name, 1)
		l.exact(l.ok, d.more, time.Minute)
		d.wantListed(l)
	}
	for _, round := range []struct {
		name   string
		damage func()
	}{
		{"an-empty-journal", func() { emptyDatabases(t, d.journal) }},
		{"a-split-journal", func() {
			old := d.journal
			d.journal = twoJournals(t)
			runCLI(t, 0, "the journal is split", "journal", "split", "--from", old, "--to", d.journals()[0], "--to", d.journals()[1])
			for _, c := range []*coordinator{east, d.second} {
				copy(c.args[slices.Index(c.args, "--journal-url"):], []string{"--journal-databases", d.journal})
			}
		}},
		{"an-empty-etcd-cluster", func() {
			copyDatabase(t, server, d.journals()[1], older)
			emptyClusters(t, d.etcd[1])
		}},
		{"an-older-journal-database", func() { copyDatabase(t, server, older, d.journals()[1]) }},
		{"no-etcd-and-half-a-journal", func() {
			emptyDatabases(t, d.journals()[1])
			emptyClusters(t, d.etcd...)
		}},
		{"no-data", func() {
			emptyDatabases(t, append(d.journals(), d.databases...)...)
			emptyClusters(t, d.etcd...)
		}},
	} {
		t.Log("east returns with", round.name)
		d.killEast()
		awaitFailover()
		d.transfer("west", "before-"+round.name, 1)
		round.damage()
		s.forgetFailovers("east")
		d.reviveEast()
		wantRejoined(round.name)
	}

	t.Log("a journal database returns empty while east's coordinators run")
	d.setReachable(d.journals()[0], false)
	awaitFailover()
	time.Sleep(8 * time.Second) // A recovery would have begun by now.
	if roster, _, err := s.arb.Roster(t.Context()); err != nil || !roster.Regions["east"].Covered {
		t.Fatalf("east has lost its cover while its database is down: %+v, %v", roster, err)
	}
	s.forgetFailovers("east")
	copyDatabase(t, server, newPostgresDatabase(t), d.journals()[0])
	wantRejoined("an-empty-journal-database")
}

// keepFewSlotsInEast leaves east the slots of its accounts, so that a failback is short. The chaos scenario O3-spread moves all slots.
func (d *shardedDeployment) keepFewSlotsInEast() (kept int) {
	d.t.Helper()
	accounts := slices.Concat(d.eastIn(0), d.eastIn(1))
	var others []string
	for n := 0; n < slot.Count; n += 2 {
		if !slices.ContainsFunc(accounts, func(id string) bool { return slot.Of(id) == n }) {
			others = append(others, strconv.Itoa(n))
		}
	}
	handover := d.tool("handover", "--from", "east", "--to", "west", "--slots", strings.Join(others, ","), "--pause", "0s")
	if code := handover.ended(3 * time.Minute); code != 0 {
		d.t.Fatalf("exit %d:\n%s", code, handover.text())
	}
	return slot.Count/2 - len(others)
}
