//go:build servers && infra

package infratest

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/segmentio/kafka-go"
)

type deployment struct {
	file       string
	east, west *coordinator
}

// deploy starts two regions under an arbiter prefix. Each region gets the given keys in the regions file.
func deploy(t *testing.T, arb *etcd, k *kafkaCluster, name, eastKeys, westKeys string) *deployment {
	d := &deployment{file: tempFile(t, "")}
	text := fmt.Sprintf("arbiter: [%q]\narbiter-prefix: /teams/%s\narbiter-user: lockstep\narbiter-password-file: %q\npartitions: 1\nregions:\n",
		arb.address, name, tempFile(t, password))
	add := func(region, keys string) *coordinator {
		c := newCoordinator(t, "--embedded", "--data-dir", t.TempDir(), "--region", region, "--regions-file", d.file)
		text += fmt.Sprintf("  %s: {grpc: [%q], admin: [%q], kafka: ['%s'], %s}\n", region, c.rpc, "http://"+c.admin, strings.Join(k.addresses, "', '"), keys)
		return c
	}
	d.east, d.west = add("east", eastKeys), add("west", westKeys)
	must(t, os.WriteFile(d.file, []byte(text), 0o600))
	expect(t, lockstep(t, "region init --context", d.file), "^exit 0")
	d.east.serve(t)
	d.west.serve(t)
	return d
}

func (d *deployment) verify() string {
	return lockstep(d.east.t, "region verify --timeout=5s --context", d.file)
}

func (d *deployment) preflight() string {
	return lockstep(d.east.t, "region preflight --from=east --to=west --context", d.file)
}

func login(mechanism, user, passwordFile string) string {
	return fmt.Sprintf("kafka-sasl: %s, kafka-user: %s, kafka-password-file: %q", mechanism, user, passwordFile)
}

func TestKafka(t *testing.T) {
	t.Parallel()
	arb, k := startEtcd(t, etcdVersions[1]), startKafka(t)
	arb.restrict("/teams/")
	passwordFile := tempFile(t, password+"\n")
	plainLogin := login("plain", "lockstep", passwordFile)

	t.Run("deployments that share topics stay separate", func(t *testing.T) {
		prod := deploy(t, arb, k, "prod", plainLogin, plainLogin)
		staging := deploy(t, arb, k, "staging", login("scram-sha-256", "lockstep", passwordFile), login("SCRAM-SHA-512", "lockstep", passwordFile))
		await(t, "(?s)^exit 0.*8 of 8 test transactions arrived", staging.verify)
		await(t, `"foreign_messages":\d\d`, prod.west.status)
		if got := prod.west.status(); strings.Contains(got, `"head":`) {
			t.Fatalf("prod has staging's events: %s", got)
		}
		await(t, "^exit 0", prod.verify)
		expect(t, prod.east.doctor(), "^exit 0", "warn kafka east sharing", "ok +kafka east rights", "replication factor: 3", "min.insync.replicas: 2")
	})

	t.Run("missing credentials and rights are reported", func(t *testing.T) {
		acls, err := k.admin.CreateACLs(t.Context(), &kafka.CreateACLsRequest{ACLs: []kafka.ACLEntry{{
			ResourceType: kafka.ResourceTypeTopic, ResourceName: "readonly", ResourcePatternType: kafka.PatternTypeLiteral,
			Principal: "User:reader", Host: "*", Operation: kafka.ACLOperationTypeRead, PermissionType: kafka.ACLPermissionTypeAllow,
		}}})
		must(t, err)
		must(t, errors.Join(acls.Errors...))
		k.createTopic(t, "readonly")
		d := deploy(t, arb, k, "denied", login("plain", "reader", passwordFile)+", kafka-topic: readonly", "")
		await(t, "Topic Authorization Failed", d.east.status)
		await(t, "^503 not ready: kafka", d.east.readiness)
		await(t, "^503 not ready: kafka", d.west.readiness)
		expect(t, d.east.doctor(), "^exit 1", "fix: Grant the user Write on topic readonly", "FAIL kafka west connection: .*kafka-sasl")
	})

	t.Run("a backlog is reported and then published in small batches", func(t *testing.T) {
		k.createTopic(t, "small.east", kafka.ConfigEntry{ConfigName: "max.message.bytes", ConfigValue: "262144"})
		rotating := tempFile(t, "wrong")
		d := deploy(t, arb, k, "small", login("scram-sha-512", "lockstep", rotating)+", kafka-topic: small.east", plainLogin+", kafka-topic: small.west")
		await(t, "^200", d.west.readiness)
		await(t, "SASL Authentication Failed", d.east.status)
		for i := range 24 {
			expect(t, d.east.open(fmt.Sprint("large-", i), 100<<10), "^200")
			expect(t, d.east.commit(fmt.Sprint("large-", i)), "^200")
		}
		await(t, `"lag_events":[1-9]\d*,"lag_ms":[1-9]`, d.west.status)
		expect(t, d.east.readiness(), "^503 not ready: kafka")
		expect(t, d.verify(), "^exit 1", "FAIL kafka in east", "FAIL replication from east to west: 0 of 8")
		expect(t, d.preflight(), "^exit 1", "FAIL kafka in east", "FAIL lag")
		must(t, os.WriteFile(rotating, []byte(password), 0o600))
		await(t, "^exit 0", d.verify)
		await(t, `"unpublished":0,"unacknowledged":\{"west":0`, d.east.status)
		await(t, "^exit 0", d.preflight)
		expect(t, d.east.doctor(), "^exit 1", "FAIL kafka east max.message.bytes: 262144")
	})

	t.Run("a coordinator waits for the arbiter", func(t *testing.T) {
		d := deploy(t, arb, k, "restart", plainLogin+", kafka-topic: restart.east", plainLogin+", kafka-topic: restart.west")
		await(t, "^exit 0", d.verify)
		arb.Kill()
		d.east.restart()
		await(t, "(?s)(waiting for the arbiter.*){2}", d.east.log)
		expect(t, d.east.readiness(), "^503 .*waiting for the arbiter")
		expect(t, request(d.east.admin+"/healthz", ""), "^200")
		expect(t, d.west.readiness(), "^200")
		arb.restart()
		await(t, "^exit 0", d.verify)
	})

	t.Run("a topic created while brokers are down has three replicas", func(t *testing.T) {
		for _, broker := range k.brokers[1:] {
			broker.Kill()
		}
		k.awaitBrokers(t, 1)
		d := deploy(t, arb, k, "degraded", plainLogin+", kafka-topic: degraded.east", plainLogin+", kafka-topic: degraded.west")
		await(t, "(?s)^exit 1.*east replication factor: 3.*FAIL kafka east in-sync replicas: 1 of 3", d.east.doctor)
		await(t, "^503 not ready: kafka", d.east.readiness)
		k.brokers[1].restart()
		await(t, "^exit 0", d.verify)
	})
}

func (k *kafkaCluster) createTopic(t *testing.T, name string, settings ...kafka.ConfigEntry) {
	res, err := k.admin.CreateTopics(t.Context(), &kafka.CreateTopicsRequest{
		Topics: []kafka.TopicConfig{{Topic: name, NumPartitions: 1, ReplicationFactor: 3, ConfigEntries: settings}},
	})
	must(t, err)
	must(t, res.Errors[name])
}
