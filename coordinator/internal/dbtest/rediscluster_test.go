//go:build servers && infra

package dbtest

import (
	"context"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/coordinator/internal/testtools"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/barrier/redisbarrier"
	"github.com/lockstep-tx/lockstep/participants/branch/redisbranch"
)

// redisTag is the hash tag of all keys.
const redisTag = "{pay}"

// startRedisCluster returns the clients of three primaries, which share the slots evenly.
func startRedisCluster(t *testing.T) (nodes []*redis.Client) {
	const slots, primaries = 16384, 3
	ctx, server := t.Context(), testtools.Conda(t, "redis-server=8")+"/redis-server"
	for i := range primaries {
		addr, bus := freeAddr(t), portOf(freeAddr(t))
		start(t, addr, server, "--bind", "127.0.0.1", "--port", portOf(addr), "--cluster-enabled", "yes", "--cluster-port", bus, "--dir", t.TempDir(), "--save", "")
		node := redis.NewClient(&redis.Options{Addr: addr})
		t.Cleanup(func() { must(t, node.Close()) })
		must(t, node.ClusterAddSlotsRange(ctx, i*slots/primaries, (i+1)*slots/primaries-1).Err())
		for _, earlier := range nodes {
			must(t, earlier.Do(ctx, "CLUSTER", "MEET", "127.0.0.1", portOf(addr), bus).Err())
		}
		nodes = append(nodes, node)
	}
	for _, node := range nodes {
		eventually(t, "the cluster is up", func() bool { return strings.Contains(node.ClusterInfo(ctx).Val(), "cluster_state:ok") })
	}
	return nodes
}

// moveKeys moves the slot of redisTag, as a resharding does.
func moveKeys(t *testing.T, from, to *redis.Client) {
	ctx := t.Context()
	slot, source, target := from.ClusterKeySlot(ctx, redisTag).Val(), from.ClusterMyID(ctx).Val(), to.ClusterMyID(ctx).Val()
	must(t, to.Do(ctx, "CLUSTER", "SETSLOT", slot, "IMPORTING", source).Err())
	must(t, from.Do(ctx, "CLUSTER", "SETSLOT", slot, "MIGRATING", target).Err())
	keys, err := from.ClusterGetKeysInSlot(ctx, int(slot), 1<<20).Result()
	must(t, err)
	migrate := []any{"MIGRATE", "127.0.0.1", portOf(to.Options().Addr), "", 0, 60000, "KEYS"}
	for _, key := range keys {
		migrate = append(migrate, key)
	}
	must(t, from.Do(ctx, migrate...).Err())
	must(t, to.Do(ctx, "CLUSTER", "SETSLOT", slot, "NODE", target).Err())
	must(t, from.Do(ctx, "CLUSTER", "SETSLOT", slot, "NODE", target).Err())
}

// serveRedisParticipant serves the branch pay, whose payload is the amount to take from account.
func serveRedisParticipant(t *testing.T, b *redisbarrier.Barrier, account string) (addr string) {
	type debit struct{ Amount int64 }
	op := func(work func(string, int64) redisbarrier.Work) redisbranch.Op[debit] {
		return func(_ context.Context, _ *barrier.Call, d debit) (redisbarrier.Work, error) {
			return work(account, d.Amount), nil
		}
	}
	p := redisbranch.New(b, redisbranch.Options{})
	redisbranch.HandleTCC(p, "pay", redisbranch.TCC[debit]{Try: op(redisbarrier.Freeze), Confirm: op(redisbarrier.Spend), Cancel: op(redisbarrier.Release)})
	server := httptest.NewServer(p.Handler())
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func TestSupportedRedisClusterCommits(t *testing.T) {
	t.Parallel()
	const account = redisTag + "ann"
	ctx, nodes, options := t.Context(), startRedisCluster(t), redisbarrier.Options{Prefix: redisTag, AllowUnfenced: true}
	cluster := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{nodes[0].Options().Addr}})
	t.Cleanup(func() { must(t, cluster.Close()) })
	must(t, redisbarrier.Migrate(ctx, cluster, options))
	must(t, cluster.HSet(ctx, account, redisbarrier.Available, 100).Err())
	b, err := redisbarrier.New(cluster, options)
	must(t, err)
	addr := serveRedisParticipant(t, b, account)
	const openGid = redisTag + "open"
	if status, text := post(t, "http://"+addr+"/pay/try?trans_type=tcc&op=try&branch_id=01&gid="+openGid, `{"Amount":7}`); status/100 != 2 {
		t.Fatal(status, text)
	}

	p := startPayments(t, "sqlite:"+t.TempDir(), "ann")
	p.register("shop", addr, "--placement", "shared")
	eventually(t, "the coordinator checks the database", func() bool { return cluster.HExists(ctx, redisTag+":store", "identity").Val() })
	pay := func(name string, amount int, wantCommitted bool) {
		p.execute(client.Tx{Gid: redisTag + name, Branches: []client.Branch{tccBranch("01", "lockstep://shop/pay", fmt.Sprintf(`{"Amount":%d}`, amount))}}, wantCommitted)
	}
	// listOpenTry may fail after the slot has moved, but it must never miss the try.
	listOpenTry := func() bool {
		tries, err := b.Tries(ctx, []int{barrier.SlotOf(openGid)})
		if err == nil && (len(tries) != 1 || tries[0].Gid != openGid) {
			t.Fatalf("the open tries are %v", tries)
		}
		return err == nil
	}

	owner := slices.IndexFunc(nodes, func(node *redis.Client) bool { return node.Exists(ctx, account).Val() == 1 })
	must(t, nodes[owner].Do(ctx, "CONFIG", "SET", "appendonly", "yes", "appendfsync", "always").Err())
	for i := range 5 { // A command without a key would reach another node each time.
		pay(fmt.Sprint("before", i), 10, true)
		must(t, b.Durable(ctx))
		eventually(t, "the open tries are listed", listOpenTry)
	}
	pay("refused", 44, false)

	moveKeys(t, nodes[owner], nodes[(owner+1)%len(nodes)])
	eventually(t, "the open tries are listed after the move", listOpenTry)
	pay("after", 3, true)
	if got := cluster.HGetAll(ctx, account).Val(); got[redisbarrier.Available] != "40" || got[redisbarrier.Frozen] != "7" {
		t.Errorf("the account is %v, want 40 available and 7 held", got)
	}
}
