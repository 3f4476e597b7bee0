//go:build servers

package e2e

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// shardedDeployment has two wallet databases in each region. East's are in PostgreSQL.
type shardedDeployment struct {
	*deployment
	journal   string
	etcd      []*etcdCluster
	databases []string
	more      map[string]int64
}

// newShardedDeployment starts east on one or two etcd clusters.
func newShardedDeployment(t *testing.T, clusters int) *shardedDeployment {
	return shardedDeploymentOn(t, newPostgresDatabase(t), clusters)
}

// shardedDeploymentOn takes east's journal as shardArgs does, and further flags for every coordinator.
func shardedDeploymentOn(t *testing.T, journal string, clusters int, flags ...string) *shardedDeployment {
	d := &shardedDeployment{journal: journal, etcd: []*etcdCluster{startEtcdMember(t), startEtcdMember(t)},
		databases: []string{newPostgresDatabase(t), newPostgresDatabase(t)}, more: map[string]int64{}}
	west := t.TempDir()
	deployOn(t, regionNames, nil, map[string][]string{
		"east": append(shardArgs(d.journal, 0, d.etcd[:clusters]...), flags...),
		"west": append([]string{"--embedded", "--data-dir", t.TempDir()}, flags...),
	}, map[string][]string{
		"east": {"--db", d.databases[0], "--db", d.databases[1]},
		"west": {"--db", "sqlite:" + filepath.Join(west, "0.db"), "--db", "sqlite:" + filepath.Join(west, "1.db")},
	}, func(started *deployment) {
		if d.deployment = started; clusters == 2 {
			d.startSecond(slices.Concat(shardArgs(d.journal, 1, d.etcd...), flags, []string{"--region", "east", "--regions-file", d.file}))
		}
	})
	return d
}

func (d *shardedDeployment) run(args ...string) {
	d.t.Helper()
	if tool := d.tool(args...); tool.ended(10*time.Minute) != 0 {
		d.t.Fatalf("%v failed:\n%s", args, tool.text())
	}
}

// eastIn returns east's accounts in one shard.
func (d *shardedDeployment) eastIn(shard int) []string {
	d.t.Helper()
	ids := slices.DeleteFunc(slices.Concat(d.accounts.moving, d.accounts.staying), func(id string) bool { return slot.ShardOf(slot.Of(id), 2) != shard })
	if len(ids) < 2 {
		d.t.Fatalf("shard %d has only the accounts %v", shard, ids)
	}
	return ids
}

// usedSlots lists the slots of the payers in transfer.
func (d *shardedDeployment) usedSlots() string {
	return fmt.Sprintf("%d,%d", slot.Of(d.eastIn(0)[0]), slot.Of(d.eastIn(1)[0]))
}

// transfer commits a payment whose gid and accounts are in one shard.
func (d *shardedDeployment) transfer(region, name string, shard int) {
	d.t.Helper()
	ids, c := d.eastIn(shard), d.coord[region].client()
	state := persist(d.t, time.Minute, func(ctx context.Context) (client.State, error) {
		return c.Execute(ctx, d.payment(name, ids[0], ids[0], ids[1], 7), client.Settled)
	})
	if !state.Committed() {
		d.t.Fatalf("%s: %v", name, state.Transaction)
	}
	d.more[ids[0]] -= 7
	d.more[ids[1]] += 7
}

// startSecond adds the coordinator of east's cluster 1 to the regions file, and starts it.
func (d *shardedDeployment) startSecond(args []string) {
	t, east := d.t, d.coord["east"]
	addrs := freeAddrs(t, 3)
	d.second = &coordinator{t: t, dir: t.TempDir(), args: args}
	d.second.addr.HTTP, d.second.addr.GRPC, d.second.addr.Admin = addrs[0], addrs[1], addrs[2]
	t.Cleanup(d.second.kill)
	text, err := os.ReadFile(d.file)
	if err != nil {
		t.Fatal(err)
	}
	listed := strings.NewReplacer(east.addr.GRPC+`"`, fmt.Sprintf(`%s", %q`, east.addr.GRPC, addrs[1]), east.addr.Admin+`"`, fmt.Sprintf(`%s", "http://%s"`, east.addr.Admin, addrs[2]))
	if err := os.WriteFile(d.file, []byte(listed.Replace(string(text))), 0o600); err != nil {
		t.Fatal(err)
	}
	d.second.restart()
}

// split follows the procedure in docs/scaling.md. Cluster 0 is the old cluster with a new prefix.
func (d *shardedDeployment) split() {
	t, east := d.t, d.coord["east"]
	args := func(own int) []string {
		return append(shardArgs(d.journal, own, d.etcd...), "--etcd-prefix", "/split", "--region", "east", "--regions-file", d.file)
	}
	wantServeRefused(t, "has the data of a region with one cluster", append(shardArgs(d.journal, 0, d.etcd...), "--region", "east", "--regions-file", d.file)...)
	wantServeRefused(t, "first move slots 0-511 to another region", args(0)...)
	d.run("handover", "--from", "east", "--to", "west", "--max-lag", "30s", "--pause", "1ms")
	d.transfer("west", "handed-over", 1)
	east.kill()

	old := east.args
	east.args = append(args(0), rebindFlag(t, wantServeRefused(t, "cluster 0 is empty", args(0)...)))
	east.restart()
	d.startSecond(args(1))
	wantServeRefused(t, "etcd is paired with another journal", old...)
	d.run("failback", "--from", "west", "--to", "east", "--max-lag", "30s", "--pause", "1ms")
}

func execSQL(t *testing.T, address string, statements ...string) {
	t.Helper()
	db, err := sql.Open("pgx", address)
	if err != nil {
		t.Fatal(err)
	}
	for _, statement := range statements {
		_, failed := db.ExecContext(t.Context(), statement)
		err = errors.Join(err, failed)
	}
	if err := errors.Join(err, db.Close()); err != nil {
		t.Fatal(err)
	}
}

// setReachable closes or reopens a PostgreSQL database.
func (d *shardedDeployment) setReachable(database string, reachable bool) {
	u, err := url.Parse(database)
	if err != nil {
		d.t.Fatal(err)
	}
	statements := []string{fmt.Sprintf("ALTER DATABASE %s ALLOW_CONNECTIONS %t", u.Path[1:], reachable)}
	if !reachable {
		statements = append(statements, fmt.Sprintf("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '%s'", u.Path[1:]))
	}
	execSQL(d.t, need(d.t, "LOCKSTEP_TEST_POSTGRES_URL"), statements...)
}

func (d *shardedDeployment) loseDatabase(lost int) {
	t := d.t
	d.setReachable(d.databases[lost], false)
	refused := func() bool {
		code, text, err := branchCall(d.wallet["east"]+"/accounts", "", "", "", fmt.Appendf(nil, `{"id":%q,"balance":%d}`, d.eastIn(lost)[0], deposit), nil)
		return err == nil && code == http.StatusServiceUnavailable && strings.Contains(text, fmt.Sprintf("number %d (slots", lost))
	}
	eventually(t, time.Minute, "the lost database's accounts get 503", refused)
	d.transfer("east", "database-lost", 1-lost)
	old := d.purse["east"]
	old.kill()
	d.purse["east"] = startChild(t, old.log, old.cmd.Path, old.cmd.Args[1:]...)
	eventually(t, time.Minute, "the wallet restarts without the database", refused)
	d.transfer("east", "wallet-restarted", 1-lost)
	d.awaitOutput("drift verify", false, fmt.Sprint("wallet.", lost))
	d.setReachable(d.databases[lost], true)
	d.transfer("east", "database-returned", lost)
}

func (d *shardedDeployment) loseCluster(lost int) {
	d.etcd[lost].members[0].kill()
	d.awaitOutput("region status", true, fmt.Sprintf("etcd cluster %d (slots", lost))
	d.transfer("west", "cluster-lost", 1-lost)
	d.etcd[lost].restart(0)
	d.transfer("west", "cluster-returned", lost)
}

func TestTwoEtcdClustersAndTwoDatabasesKeepTheMoney(t *testing.T) {
	t.Parallel()
	d := newShardedDeployment(t, 2)
	l := d.pay(2)
	eventually(t, time.Minute, "payments run", func() bool { return l.count() > 20 })
	d.loseCluster(1)
	d.loseDatabase(0)
	d.run("handover", "--from", "east", "--to", "west", "--slots", d.usedSlots(), "--max-lag", "30s")
	d.transfer("east", "handed-over", 0)
	d.transfer("east", "handed-over", 1)
	l.end(time.Minute, d.more)

	damaged := d.eastIn(1)[0]
	execSQL(t, d.databases[1], fmt.Sprintf("UPDATE ledger_account SET credits_posted = credits_posted + 5 WHERE id = '%s'", damaged))
	d.awaitOutput("drift verify", false, "D06", damaged)
	d.repairDrift()
	l.exact(l.ok, d.more, time.Minute)
	d.awaitOutput("region verify", true)
}

func TestARegionMovesToTwoEtcdClustersAndIsFailedOver(t *testing.T) {
	if testing.Short() {
		t.Skip("a second deployment: make test-full runs this test")
	}
	t.Parallel()
	d := newShardedDeployment(t, 1)
	d.transfer("east", "before", 1)
	d.split()
	l := d.pay(3)
	eventually(t, time.Minute, "payments run", func() bool { return l.count() > 100 })
	d.second.kill()
	d.killRegion("east")
	if tool := d.failover("east", "west", "--fenced-by", "power", "--at-risk", "allow"); tool.ended(2*time.Minute) != 0 {
		t.Fatal(tool.text())
	}
	d.transfer("west", "failed-over", 0)
	d.transfer("west", "failed-over", 1)
	d.revive("east")
	d.second.restart()
	d.settle(2 * time.Minute)
	d.run("failback", "--from", "west", "--to", "east", "--slots", d.usedSlots(), "--max-lag", "60s")
	l.endUnsure(time.Minute, d.more)
	d.repairDrift()
}
