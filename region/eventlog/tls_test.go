package eventlog

import (
	"crypto/tls"
	"crypto/x509"
	"path/filepath"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

	"github.com/lockstep-tx/lockstep/region/localca"
	"github.com/lockstep-tx/lockstep/region/slot"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// issue writes a certificate and its key; signed by itself where parent is nil.
func issue(t *testing.T, dir, name string, parent *localca.Credential) *localca.Credential {
	t.Helper()
	template := localca.Loopback(name)
	if parent == nil {
		template = localca.Authority(name)
	}
	issued, err := localca.Issue(parent, template)
	if err != nil {
		t.Fatal(err)
	}
	if err := issued.Write(filepath.Join(dir, name+".pem"), filepath.Join(dir, name+".key")); err != nil {
		t.Fatal(err)
	}
	return issued
}

// TestEventsGoOverTLS: as the regions file says it, with a broker that asks for a certificate; one without ours gets nowhere.
func TestEventsGoOverTLS(t *testing.T) {
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	ca := issue(t, dir, "ca", nil)
	issue(t, dir, "broker", ca)
	issue(t, dir, "own", ca)
	server, err := tls.LoadX509KeyPair(at("broker.pem"), at("broker.key"))
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(ca.Pair.Leaf)
	_, k := cluster(t, kfake.TLS(&tls.Config{Certificates: []tls.Certificate{server}, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert, MinVersion: tls.VersionTLS12}))
	if k.TLS, err = (topology.Region{KafkaCa: at("ca.pem")}).KafkaTLS(); err != nil {
		t.Fatal(err)
	}
	if err := Ensure(t.Context(), k, 2, 0); err == nil {
		t.Fatal("a client without a certificate got through")
	}
	if k.TLS, err = (topology.Region{KafkaCa: at("ca.pem"), KafkaCert: at("own.pem"), KafkaKey: at("own.key")}).KafkaTLS(); err != nil {
		t.Fatal(err)
	}
	s := &source{}
	n := s.add("tag", 5)[0].Slot
	run(t, NewPublisher(s.config(k)))
	r := NewReader(ReaderConfig{Kafka: k, Index: 1, Partition: n % 2, Partitions: 2})
	defer r.Close()
	until(t, r, func(all []Message, _ Chunk) bool { return len(numbers(all, n)) == 5 })
	if n != slot.Of("{tag}") {
		t.Fatal(n)
	}
	if _, err := (topology.Region{KafkaCa: at("ca.key")}).KafkaTLS(); err == nil {
		t.Error("a key was taken for a CA")
	}
}
