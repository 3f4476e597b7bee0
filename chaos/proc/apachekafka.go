package proc

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/chaos/netproxy"
	"github.com/lockstep-tx/lockstep/deploy/local"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// kafkaSettings is one broker that is its own controller. Coordinators use CLIENT, with TLS and SCRAM.
// INTERNAL is for the broker itself and for the suite, which damages topics through it.
const kafkaSettings = `node.id=1
process.roles=broker,controller
controller.quorum.voters=1@%[3]s
listeners=CLIENT://%[1]s,INTERNAL://%[2]s,CONTROLLER://%[3]s
listener.security.protocol.map=CLIENT:SASL_SSL,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT
controller.listener.names=CONTROLLER
inter.broker.listener.name=INTERNAL
sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.client.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
ssl.keystore.type=PEM
ssl.keystore.location=%[5]s
log.dirs=%[4]s
auto.create.topics.enable=false
offsets.topic.replication.factor=1
log.cleaner.dedupe.buffer.size=2097152
`

// KafkaLibs returns the newest directory of Apache Kafka's jars that devctl has installed, or "".
func KafkaLibs() string {
	cache, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	dirs, err := filepath.Glob(filepath.Join(cache, "lockstep-dev", "kafka-*"))
	if err != nil || len(dirs) == 0 {
		return ""
	}
	return slices.Max(dirs)
}

// planSecuredKafka gives a region one broker with TLS and SCRAM.
func (b *builder) planSecuredKafka(r *Region) []task {
	name, controller := "broker-"+r.Name, b.next()
	r.Secured.Kafka, r.BrokerAddr, r.BrokerDir = b.next(), b.next(), filepath.Join(b.cfg.Dir, name)
	b.kafka[r] = b.brokerBehindLink(r, r.Secured.Kafka)
	key, keyErr := os.ReadFile(b.pki.file("server.key"))
	certificate, certErr := os.ReadFile(b.pki.file("server.crt"))
	keystore, password := r.BrokerDir+".pem", rand.Text()
	b.fail(errors.Join(keyErr, certErr, os.WriteFile(keystore, append(key, certificate...), 0o600), os.WriteFile(b.kafkaPasswordFile(r), []byte(password), 0o600)))
	return []task{func(ctx context.Context) (err error) {
		settings := fmt.Sprintf(kafkaSettings, r.Secured.Kafka, r.BrokerAddr, controller, r.BrokerDir, keystore)
		r.Broker, err = b.startBroker(ctx, b.cfg.Production.KafkaLibs, name, r.Secured.Kafka, settings, "--add-scram", "SCRAM-SHA-512=[name=lockstep,password="+password+"]")
		return err
	}}
}

func (b *builder) kafkaPasswordFile(r *Region) string { return b.pki.file("kafka-password-" + r.Name) }

// startBroker formats a broker's storage and starts it.
func (d *Deployment) startBroker(ctx context.Context, libs, name, address, settings string, formatFlags ...string) (*Node, error) {
	java, err := exec.LookPath("java")
	file := filepath.Join(d.cfg.Dir, name+".properties")
	if err := errors.Join(err, os.WriteFile(file, []byte(settings), 0o600)); err != nil {
		return nil, err
	}
	jvm := []string{"-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", filepath.Join(libs, "*")}
	format := exec.CommandContext(ctx, java, slices.Concat(jvm, []string{"kafka.tools.StorageTool", "format", "-t", "bG9ja3N0ZXAtY2hhb3MtMQ", "-c", file}, formatFlags)...)
	if out, err := format.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("format Kafka's storage: %w: %s", err, out)
	}
	broker := &Node{Name: name, Addr: address, Limit: d.startLimit(), Spec: local.Spec{Name: name, Path: java, Args: append(jvm, "kafka.Kafka", file), Dir: d.cfg.Dir}}
	return broker, d.start(ctx, broker)
}

// linkedKafkaSettings moves leadership back to a restarted broker within seconds.
const linkedKafkaSettings = `node.id=%d
process.roles=%s
controller.quorum.voters=1@%s
listeners=%s
advertised.listeners=%s
log.dirs=%s
listener.security.protocol.map=EAST:PLAINTEXT,WEST:PLAINTEXT,NORTH:PLAINTEXT,CONTROLLER:PLAINTEXT
controller.listener.names=CONTROLLER
inter.broker.listener.name=%s
auto.create.topics.enable=false
offsets.topic.replication.factor=1
log.cleaner.dedupe.buffer.size=2097152
num.network.threads=1
leader.imbalance.check.interval.seconds=2
initial.broker.registration.timeout.ms=600000
`

// planLinkedKafka gives a region one or two brokers. Broker 1 is also the controller.
// Each other region has its own listener, which advertises that region's link, so no client bypasses a partition.
func (b *builder) planLinkedKafka(r *Region) (tasks []task) {
	controller, brokers, seenFrom := b.next(), []**Node{&r.Broker}, map[*Region][]string{}
	if slices.Contains(b.cfg.Linked.TwoBrokers, r.Name) {
		brokers = append(brokers, &r.SecondBroker)
	}
	for i, node := range brokers {
		name, own, roles := fmt.Sprintf("broker-%s-%d", r.Name, i+1), b.next(), "broker"
		var listeners, advertised []string
		for _, from := range b.regions {
			listen, address, scheme := own, own, strings.ToUpper(from.Name)+"://"
			if from != r {
				listen = b.next()
				address = b.through(&b.Links, netproxy.Route{Name: from.Name + "-" + r.Name + "/broker", To: listen})
			}
			listeners = append(listeners, scheme+listen)
			advertised = append(advertised, scheme+address)
			seenFrom[from] = append(seenFrom[from], address)
		}
		if i == 0 {
			r.BrokerAddr, roles = own, "broker,controller"
			listeners = append(listeners, "CONTROLLER://"+controller)
		}
		tasks = append(tasks, func(ctx context.Context) (err error) {
			*node, err = b.startBroker(ctx, b.cfg.Linked.KafkaLibs, name, own, fmt.Sprintf(linkedKafkaSettings, i+1, roles, controller,
				strings.Join(listeners, ","), strings.Join(advertised, ","), filepath.Join(b.cfg.Dir, name), strings.ToUpper(r.Name)))
			return err
		})
	}
	b.kafka[r] = func(v viewer) topology.Region {
		if v.region == nil || v.region == r {
			return topology.Region{Kafka: seenFrom[r], KafkaReplicas: len(brokers)}
		}
		return topology.Region{Kafka: seenFrom[v.region]}
	}
	return tasks
}
