package proc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/bench/proc"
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

// startKafka starts a region's broker at client.
func (p *production) startKafka(ctx context.Context, r *Region, client string) (err error) {
	name := "broker-" + r.Name
	r.BrokerAddr, r.BrokerDir = p.next(), filepath.Join(p.cfg.Dir, name)
	key, keyErr := os.ReadFile(p.pki.file("server.key"))
	certificate, certErr := os.ReadFile(p.pki.file("server.crt"))
	keystore := r.BrokerDir + ".pem"
	if err := errors.Join(keyErr, certErr, os.WriteFile(keystore, append(key, certificate...), 0o600)); err != nil {
		return err
	}
	r.Broker, err = p.startBroker(ctx, p.KafkaLibs, name, client, fmt.Sprintf(kafkaSettings, client, r.BrokerAddr, p.next(), r.BrokerDir, keystore),
		"--add-scram", "SCRAM-SHA-512=[name=lockstep,password="+p.kafkaPassword+"]")
	return err
}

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
	return d.start(ctx, &Node{Name: name, Addr: address, spec: proc.Spec{Name: name, Path: java, Args: append(jvm, "kafka.Kafka", file), Dir: d.cfg.Dir}})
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

// planBroker adds a broker to the regions' views and returns the function that starts it. Broker 1 is also the controller.
// Each other region has its own listener, which advertises that region's link, so no client bypasses a partition.
func (l *linked) planBroker(ctx context.Context, r *Region, id int, controller string) func() error {
	name, own := fmt.Sprintf("broker-%s-%d", r.Name, id), l.next()
	var listeners, advertised []string
	for _, from := range l.All() {
		listen := own
		if from != r {
			listen = l.next()
		}
		address, scheme := l.between(from, r, "broker", listen), strings.ToUpper(from.Name)+"://"
		listeners = append(listeners, scheme+listen)
		advertised = append(advertised, scheme+address)
		view := l.views[from].Regions[r.Name]
		view.Kafka = append(view.Kafka, address)
		l.views[from].Regions[r.Name] = view
	}
	node, roles := &r.SecondBroker, "broker"
	if id == 1 {
		node, roles = &r.Broker, "broker,controller"
		listeners = append(listeners, "CONTROLLER://"+controller)
		r.BrokerAddr = own
	}
	return func() (err error) {
		*node, err = l.startBroker(ctx, l.KafkaLibs, name, own, fmt.Sprintf(linkedKafkaSettings, id, roles, controller,
			strings.Join(listeners, ","), strings.Join(advertised, ","), filepath.Join(l.cfg.Dir, name), strings.ToUpper(r.Name)))
		return err
	}
}
