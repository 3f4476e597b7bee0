//go:build servers

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/api/apipb"
	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/coordinator/internal/journalguard"
	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// startEtcdMember starts a cluster of one member.
func startEtcdMember(t *testing.T) *etcdCluster {
	t.Helper()
	dir, addrs := t.TempDir(), freeAddrs(t, 2)
	c := &etcdCluster{t: t, urls: []string{"http://" + addrs[0]}}
	c.members = []*child{startChild(t, filepath.Join(dir, "log"), need(t, "LOCKSTEP_TEST_ETCD_BIN"), "--name", "m", "--data-dir", filepath.Join(dir, "m"),
		"--client-url", c.urls[0], "--peer-url", "http://"+addrs[1], "--initial-cluster", "m=http://"+addrs[1], "--heartbeat-ms", "50", "--election-ms", "500")}
	c.waitHealthy(0)
	return c
}

// shardArgs configures a coordinator for the cluster at position own. Commas separate several journal databases.
func shardArgs(journal string, own int, clusters ...*etcdCluster) []string {
	args := []string{"--journal-url", journal, "--member-ttl", memberTTL.String(), "--etcd-endpoints", clusters[own].urls[0]}
	if strings.Contains(journal, ",") {
		args[0] = "--journal-databases"
	}
	for i, c := range clusters {
		if len(clusters) > 1 {
			args = append(args, "--etcd-clusters", fmt.Sprintf("%d=%s", i, c.urls[0]))
		}
	}
	return args
}

// idInShard returns an id whose slot is in one of two shards.
func idInShard(prefix string, shard int) string {
	for i := 0; ; i++ {
		if id := fmt.Sprint(prefix, "-", i); slot.ShardOf(slot.Of(id), 2) == shard {
			return id
		}
	}
}

// wantRefused runs a command that must fail with a message, and returns its output.
func wantRefused(t *testing.T, want, bin string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, bin, args...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), want) {
		t.Fatalf("%v: got %v, want a failure with %q:\n%s", args, err, want, tail(string(out)))
	}
	return string(out)
}

func wantServeRefused(t *testing.T, want string, args ...string) string {
	t.Helper()
	return wantRefused(t, want, program, append([]string{"serve", "--http-addr", "127.0.0.1:0", "--grpc-addr", "127.0.0.1:0", "--admin-addr", "127.0.0.1:0"}, args...)...)
}

func rebindFlag(t *testing.T, output string) string {
	t.Helper()
	_, code, found := strings.Cut(output, "--rebind-stores=")
	if !found {
		t.Fatalf("no rebind code in: %s", output)
	}
	return "--rebind-stores=" + code[:8]
}

func (c *coordinator) awaitCluster(shard int, up float64) {
	c.t.Helper()
	eventually(c.t, time.Minute, fmt.Sprintf("the gauge of cluster %d is %v", shard, up), func() bool {
		return c.metric(fmt.Sprintf(`lockstep_etcd_cluster_up{etcd_cluster="%d"}`, shard)) == up
	})
}

// shardedRegion is a single region with two etcd clusters and a coordinator for each.
type shardedRegion struct {
	t       *testing.T
	journal string
	etcd    []*etcdCluster
	coord   []*coordinator
	bank    *bank
}

func newShardedRegion(t *testing.T) *shardedRegion {
	r := &shardedRegion{t: t, journal: newPostgresDatabase(t), etcd: []*etcdCluster{startEtcdMember(t), startEtcdMember(t)}, bank: newBank(t)}
	for i := range r.etcd {
		r.coord = append(r.coord, start(t, shardArgs(r.journal, i, r.etcd...)...))
	}
	return r
}

func (r *shardedRegion) execute(ctx context.Context, via *client.Client, gid string) (client.State, error) {
	return via.Execute(ctx, client.Tx{Gid: gid, Branches: r.bank.branches()}, client.Settled)
}

func (r *shardedRegion) commit(via int, gid string) {
	r.t.Helper()
	c := r.coord[via].client()
	if state := persist(r.t, time.Minute, func(ctx context.Context) (client.State, error) { return r.execute(ctx, c, gid) }); !state.Committed() {
		r.t.Fatalf("%s: %v", gid, state.Transaction)
	}
	r.bank.audit(gid, true)
}

// lose stops a cluster while one of its transactions is decided and unconfirmed, and restores it afterwards.
func (r *shardedRegion) lose(lost int, stop, restore func()) {
	t, kept := r.t, 1-lost
	name := fmt.Sprint("lost", lost)
	open, confirming, release := idInShard(name+"-open", lost), make(chan struct{}), make(chan struct{})
	reached, proceed := sync.OnceFunc(func() { close(confirming) }), sync.OnceFunc(func() { close(release) })
	defer proceed()
	r.bank.hooks(func(gid, _, op string) {
		if gid == open && op == "confirm" {
			reached()
			<-release
		}
	}, nil)
	via, waiting := r.coord[kept].client(), make(chan error, 1)
	r.coord[kept].awaitCluster(lost, 1)
	go func() { _, err := r.execute(t.Context(), via, open); waiting <- err }()
	select {
	case <-confirming:
	case err := <-waiting:
		t.Fatalf("%s ended before its confirm: %v", open, err)
	}
	stop()

	wantUnavailable := func(err error) {
		t.Helper()
		if want := fmt.Sprintf("etcd cluster %d (slots", lost); err == nil || !client.Retryable(err) || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want a retryable error with %q", err, want)
		}
	}
	select {
	case err := <-waiting:
		wantUnavailable(err)
	case <-time.After(time.Minute):
		t.Fatal("a request still waits for the lost cluster")
	}
	for i, c := range r.coord {
		_, err := r.execute(t.Context(), c.client(), idInShard(name+"-new", lost))
		wantUnavailable(err)
		r.commit(i, idInShard(fmt.Sprint(name, "-via", i), kept))
	}
	r.coord[kept].awaitCluster(lost, 0)
	_, _, err := via.List(t.Context(), &apipb.ListRequest{PageSize: 10})
	wantUnavailable(err)

	r.coord[kept].kill()
	r.coord[kept].restart() // This waits for readiness.
	r.commit(kept, idInShard(name+"-restarted", kept))
	r.coord[kept].awaitCluster(lost, 0)

	r.coord[lost].kill() // The decision now exists only in the lost cluster and the journal.
	proceed()
	restore()
	r.coord[lost].restart()
	r.commit(kept, open)
	r.commit(kept, idInShard(name+"-new", lost))
}

func TestLosingAnEtcdClusterAffectsOnlyItsSlots(t *testing.T) {
	t.Parallel()
	r := newShardedRegion(t)
	r.lose(0, r.etcd[0].members[0].kill, func() { r.etcd[0].restart(0) })
	frozen := r.etcd[1].members[0]
	r.lose(1, func() { frozen.signal(syscall.SIGSTOP) }, func() { frozen.signal(syscall.SIGCONT) })
}

func TestTheAssignmentOfEtcdClustersIsEnforced(t *testing.T) {
	t.Parallel()
	r := newShardedRegion(t)
	a, b, empty := r.etcd[0], r.etcd[1], startEtcdMember(t)
	r.commit(0, idInShard("before", 1))

	wantServeRefused(t, "it was created as number 1 of 2", shardArgs(r.journal, 0, b, a)...)
	wantServeRefused(t, "it was created as number 0 of 2", shardArgs(r.journal, 0, a, b, empty)...)
	wantServeRefused(t, "this is cluster 0 of 2", shardArgs(r.journal, 0, a)...)
	wantServeRefused(t, "paired with another journal", shardArgs(newPostgresDatabase(t), 0, a, b)...)
	wantServeRefused(t, "cannot change its number", append(shardArgs(r.journal, 0, a, b), "--etcd-prefix", "/other")...)
	replaced := wantServeRefused(t, "cluster 1 is empty", shardArgs(r.journal, 0, a, empty)...)
	wantRefused(t, "was created as number 1 of 2", program, slices.Concat([]string{"backup", "create", "region", filepath.Join(t.TempDir(), "b")}, shardArgs(r.journal, 0, b, a))...)
	wantRefused(t, "it was created as number 1 of 2", program, append([]string{"doctor"}, shardArgs(r.journal, 0, b, a)...)...)
	if out, err := exec.Command(program, append([]string{"doctor"}, r.coord[0].args...)...).CombinedOutput(); err != nil || !strings.Contains(string(out), "cluster 1: etcd writes") {
		t.Fatalf("doctor: %v\n%s", err, out)
	}

	// A release that ignores the identity claims slots in the same way.
	cli, err := clientv3.New(clientv3.Config{Endpoints: b.urls})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cli.Close(); err != nil {
			t.Error(err)
		}
	})
	if claims, err := etcdstore.New(cli, nil).Claim(t.Context(), "old", []int{0, 511}, nil); err != nil || len(claims) != 2 || !claims[0].Closed || !claims[1].Closed {
		t.Fatalf("cluster 1 gave out slots of cluster 0: %+v, %v", claims, err)
	}

	// A coordinator reports the journal receipts of the other cluster too.
	if err := journalguard.RecordLoss(t.Context(), cli); err != nil {
		t.Fatal(err)
	}
	resp, err := http.Get("http://" + r.coord[0].addr.Admin + journalguard.Path)
	if err != nil {
		t.Fatal(err)
	}
	loss := readAll(t, resp)
	if err := resp.Body.Close(); err != nil || !strings.Contains(loss, "1023") {
		t.Fatalf("the loss in cluster 1 is not reported: %s (%v)", loss, err)
	}

	// After an intended replacement, the old cluster is refused.
	r.coord[0].kill()
	r.coord[1].kill()
	start(t, append(shardArgs(r.journal, 0, a, empty), rebindFlag(t, replaced))...)
	wantServeRefused(t, "cluster 1 is paired with another journal", shardArgs(r.journal, 1, a, b)...)
}
