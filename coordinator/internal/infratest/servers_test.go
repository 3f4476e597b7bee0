//go:build servers && infra

package infratest

import (
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/lockstep-tx/lockstep/coordinator/store/etcdstore"
)

var (
	etcdVersions = []string{"3.5.37", "3.6.18"}
	building     sync.Mutex
)

// etcdProgram builds etcd from its Go module, unless it is cached.
func etcdProgram(t *testing.T, version string) string {
	building.Lock()
	defer building.Unlock()
	path := cached(t, "etcd-"+version+"/etcd")
	if _, err := os.Stat(path); err == nil {
		return path
	}
	const module = "go.etcd.io/etcd/server/v3"
	dir, partial := t.TempDir(), path+"."+rand.Text()
	for _, args := range [][]string{{"mod", "init", "etcdbuild"}, {"get", module + "@v" + version}, {"build", "-mod=mod", "-o", partial, module}} {
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("go %v: %v\n%s", args, err, out)
		}
	}
	must(t, os.Rename(partial, path))
	return path
}

type etcd struct {
	*process
	address string
	cli     *clientv3.Client
}

func startEtcd(t *testing.T, version string, flags ...string) *etcd {
	e, peer := &etcd{address: freeAddr(t)}, "http://"+freeAddr(t)
	e.process = start(t, etcdProgram(t, version), append(flags, "--name=a", "--data-dir", t.TempDir(), "--log-level=error",
		"--listen-client-urls=http://"+e.address, "--advertise-client-urls=http://"+e.address,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--initial-cluster=a="+peer)...)
	must(t, e.AwaitHTTP(t.Context(), "http://"+e.address+"/health", patience))
	var err error
	e.cli, err = etcdstore.Connect(t.Context(), etcdstore.Cluster{Endpoints: []string{e.address}})
	must(t, err)
	t.Cleanup(func() { _ = e.cli.Close() })
	return e
}

// restrict turns authentication on, with a user "lockstep" who may use only the given prefixes.
func (e *etcd) restrict(prefixes ...string) {
	ctx, ok := e.t.Context(), func(_ any, err error) { must(e.t, err) }
	for _, name := range []string{"root", "lockstep"} {
		ok(e.cli.UserAdd(ctx, name, password))
		ok(e.cli.RoleAdd(ctx, name))
		ok(e.cli.UserGrantRole(ctx, name, name))
	}
	for _, prefix := range prefixes {
		ok(e.cli.RoleGrantPermission(ctx, "lockstep", prefix, clientv3.GetPrefixRangeEnd(prefix), clientv3.PermissionType(clientv3.PermReadWrite)))
	}
	ok(e.cli.AuthEnable(ctx))
}

// kafkaCluster has three brokers. The SASL user "lockstep" may do everything, and "reader" only what an ACL allows.
type kafkaCluster struct {
	brokers   []*process
	addresses []string // the SASL listeners
	admin     *kafka.Client
}

const brokerSettings = `node.id=%d
process.roles=%s
controller.quorum.voters=1@%s
listeners=%s
log.dirs=%s
listener.name.client.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_lockstep=%[6]q user_reader=%[6]q;
listener.name.client.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.client.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.security.protocol.map=INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,CLIENT:SASL_PLAINTEXT
sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512
controller.listener.names=CONTROLLER
inter.broker.listener.name=INTERNAL
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS;User:lockstep
auto.create.topics.enable=false
default.replication.factor=3
min.insync.replicas=2
log.cleaner.dedupe.buffer.size=2097152
`

func startKafka(t *testing.T) *kafkaCluster {
	java, err := exec.LookPath("java")
	must(t, err)
	jars, err := filepath.Glob(cached(t, "kafka-*"))
	if err != nil || len(jars) == 0 {
		t.Fatal("Kafka's jars are not installed; run make test-infra", err)
	}
	jvm := []string{"-Xmx384m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", filepath.Join(slices.Max(jars), "*")}
	k, controller := &kafkaCluster{}, freeAddr(t)
	for id := 1; id <= 3; id++ {
		internal, client := freeAddr(t), freeAddr(t)
		roles, listeners := "broker", "INTERNAL://"+internal+",CLIENT://"+client
		if id == 1 {
			roles, listeners = "broker,controller", listeners+",CONTROLLER://"+controller
			transport := &kafka.Transport{MetadataTTL: 500 * time.Millisecond}
			t.Cleanup(transport.CloseIdleConnections)
			k.admin = &kafka.Client{Addr: kafka.TCP(internal), Timeout: 20 * time.Second, Transport: transport}
		}
		settings := tempFile(t, fmt.Sprintf(brokerSettings, id, roles, controller, listeners, t.TempDir(), password))
		must(t, start(t, java, append(jvm, "kafka.tools.StorageTool", "format", "-t", "bG9ja3N0ZXAtaW5mcmEtMQ", "-c", settings,
			"--add-scram", "SCRAM-SHA-256=[name=lockstep,password="+password+"]", "--add-scram", "SCRAM-SHA-512=[name=lockstep,password="+password+"]")...).Wait(t.Context()))
		k.brokers, k.addresses = append(k.brokers, start(t, java, append(jvm, "kafka.Kafka", settings)...)), append(k.addresses, client)
	}
	k.awaitBrokers(t, 3)
	return k
}

func (k *kafkaCluster) awaitBrokers(t *testing.T, count int) {
	t.Helper()
	await(t, fmt.Sprintf("^%d$", count), func() string {
		meta, err := k.admin.Metadata(t.Context(), &kafka.MetadataRequest{})
		if err != nil {
			return err.Error()
		}
		return strconv.Itoa(len(meta.Brokers))
	})
}
