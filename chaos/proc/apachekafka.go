package proc

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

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
	java, javaErr := exec.LookPath("java")
	keystore, settings := r.BrokerDir+".pem", r.BrokerDir+".properties"
	if err := errors.Join(keyErr, certErr, javaErr, os.WriteFile(keystore, append(key, certificate...), 0o600),
		os.WriteFile(settings, fmt.Appendf(nil, kafkaSettings, client, r.BrokerAddr, p.next(), r.BrokerDir, keystore), 0o600)); err != nil {
		return err
	}
	jvm := []string{"-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", filepath.Join(p.KafkaLibs, "*")}
	format := exec.CommandContext(ctx, java, append(slices.Clone(jvm), "kafka.tools.StorageTool", "format", "-t", "bG9ja3N0ZXAtY2hhb3MtMQ", "-c", settings,
		"--add-scram", "SCRAM-SHA-512=[name=lockstep,password="+p.kafkaPassword+"]")...)
	if out, err := format.CombinedOutput(); err != nil {
		return fmt.Errorf("format Kafka's storage: %w: %s", err, out)
	}
	r.Broker, err = p.start(ctx, &Node{Name: name, Addr: client, spec: proc.Spec{Name: name, Path: java, Args: append(jvm, "kafka.Kafka", settings), Dir: p.cfg.Dir}})
	return err
}
