// Package topology reads the file that says where the regions and the arbiter are. Coordinators and the operator's command
// line share it, so that a region can be moved while it, and everything else that would be asked for addresses, is gone.
//
// The law it keeps: every fault is reported at once with its key, and a key that is not known is a fault.
package topology

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"regexp"
	"sort"
	"strings"
	"time"

	"gopkg.in/yaml.v3"
)

// File is the whole of it.
type File struct {
	// Arbiter lists the client addresses of the arbiter's members, HOST:PORT.
	Arbiter []string `yaml:"arbiter"`
	// ArbiterCa, ArbiterCert and ArbiterKey turn TLS on towards the arbiter.
	ArbiterCa   string `yaml:"arbiter-ca,omitempty"`
	ArbiterCert string `yaml:"arbiter-cert,omitempty"`
	ArbiterKey  string `yaml:"arbiter-key,omitempty"`
	// ArbiterOptions are for an arbiter on an existing etcd cluster.
	ArbiterOptions EtcdOptions `yaml:",inline"`
	// AdminCa, AdminCert and AdminKey are for the command line, towards admin addresses with https://. Default to the system's
	// authorities, and no certificate. Coordinators have settings of their own.
	AdminCa   string `yaml:"admin-ca,omitempty"`
	AdminCert string `yaml:"admin-cert,omitempty"`
	AdminKey  string `yaml:"admin-key,omitempty"`
	// BranchCa, BranchCert and BranchKey are the same towards participants, as the coordinators' settings of these names are.
	BranchCa   string `yaml:"branch-ca,omitempty"`
	BranchCert string `yaml:"branch-cert,omitempty"`
	BranchKey  string `yaml:"branch-key,omitempty"`
	// Keyset is the command line's copy of the coordinators' --keyset. It needs it for drift findings.
	Keyset string `yaml:"keyset,omitempty"`
	// Partitions of each region's topic in Kafka; fixed for ever once events were published. Defaults to 4.
	Partitions int `yaml:"partitions,omitempty"`
	// RequireDeploymentID makes an upgraded deployment skip Kafka messages without a deployment ID, as a new one always does.
	RequireDeploymentID bool `yaml:"require-deployment-id,omitempty"`
	// Regions by name.
	Regions map[string]Region `yaml:"regions"`
}

// Region is where one region is reached.
type Region struct {
	// Grpc and Admin list its coordinators' addresses: HOST:PORT, and http(s)://HOST:PORT.
	Grpc  []string `yaml:"grpc"`
	Admin []string `yaml:"admin"`
	// Kafka lists its brokers, HOST:PORT.
	Kafka []string `yaml:"kafka"`
	// KafkaCa, KafkaCert and KafkaKey (PEM files) turn TLS on towards them; the certificate is for brokers that ask for one.
	KafkaCa   string `yaml:"kafka-ca,omitempty"`
	KafkaCert string `yaml:"kafka-cert,omitempty"`
	KafkaKey  string `yaml:"kafka-key,omitempty"`
	// KafkaSystemTLS turns TLS on with the system's CAs, if KafkaCa is not set.
	KafkaSystemTLS bool `yaml:"kafka-tls,omitempty"`
	// KafkaSASL is plain, scram-sha-256 or scram-sha-512. It requires KafkaUser and KafkaPasswordFile.
	KafkaSASL         string `yaml:"kafka-sasl,omitempty"`
	KafkaUser         string `yaml:"kafka-user,omitempty"`
	KafkaPasswordFile string `yaml:"kafka-password-file,omitempty"`
	// KafkaTopic defaults to lockstep.REGION.
	KafkaTopic string `yaml:"kafka-topic,omitempty"`
	// KafkaReplicas and KafkaRetention apply when Lockstep creates the topic.
	KafkaReplicas  int           `yaml:"kafka-replicas,omitempty"`
	KafkaRetention time.Duration `yaml:"kafka-retention,omitempty"`
}

// DefaultPartitions of a region's topic.
const DefaultPartitions = 4

// Load reads and checks a file. Arbiter's members, where given (HOST:PORT), take the place of those in the file.
func Load(path string, arbiter ...string) (*File, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("regions file: %w", err)
	}
	f := &File{}
	dec := yaml.NewDecoder(strings.NewReader(string(raw)))
	dec.KnownFields(true)
	if err := dec.Decode(f); err != nil {
		return nil, fmt.Errorf("regions file %s: %w", path, err)
	}
	if len(arbiter) > 0 {
		f.Arbiter = arbiter
	}
	if f.Partitions == 0 {
		f.Partitions = DefaultPartitions
	}
	if err := f.check(); err != nil {
		return nil, fmt.Errorf("regions file %s: %w", path, err)
	}
	return f, nil
}

// regionName is what a coordinator accepts as --region.
var regionName = regexp.MustCompile(`^[a-z0-9-]{1,32}$`)

func (f *File) check() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	address := func(key, a string) {
		if _, port, err := net.SplitHostPort(a); err != nil || port == "" {
			bad("%s: %q is not HOST:PORT", key, a)
		}
	}
	if len(f.Arbiter) == 0 {
		bad("arbiter: no address; list every member")
	}
	for _, a := range f.Arbiter {
		address("arbiter", a)
	}
	for _, pair := range [][3]string{{"arbiter", f.ArbiterCert, f.ArbiterKey}, {"admin", f.AdminCert, f.AdminKey}, {"branch", f.BranchCert, f.BranchKey}} {
		if (pair[1] == "") != (pair[2] == "") {
			bad("%[1]s-cert: %[1]s-cert and %[1]s-key must be given together", pair[0])
		}
	}
	f.ArbiterOptions.Check(func(key, problem string) { bad("arbiter-%s: %s", key, problem) })
	if f.Partitions < 1 || f.Partitions > 1024 {
		bad("partitions: %d; 1 to 1024 are possible", f.Partitions)
	}
	if len(f.Regions) == 0 {
		bad("regions: none")
	}
	for _, name := range f.Names() {
		r := f.Regions[name]
		if !regionName.MatchString(name) {
			bad("regions: %q is not a valid name: use at most 32 lowercase letters, digits and dashes", name)
		}
		for key, list := range map[string][]string{"grpc": r.Grpc, "kafka": r.Kafka} {
			if len(list) == 0 {
				bad("regions.%s.%s: no address", name, key)
			}
			for _, a := range list {
				address("regions."+name+"."+key, a)
			}
		}
		if (r.KafkaCert == "") != (r.KafkaKey == "") || r.KafkaCert != "" && r.KafkaCa == "" && !r.KafkaSystemTLS {
			bad("regions.%s.kafka-cert: kafka-cert, kafka-key and kafka-ca must be given together", name)
		}
		f.checkKafka(name, func(key, problem string) { bad("regions.%s.kafka-%s: %s", name, key, problem) })
		if len(r.Admin) == 0 {
			bad("regions.%s.admin: no address", name)
		}
		for _, a := range r.Admin {
			if u, err := url.Parse(a); err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
				bad("regions.%s.admin: %q is not http(s)://HOST:PORT", name, a)
			}
		}
	}
	return errors.Join(errs...)
}

// Names lists the regions in the order of their names.
func (f *File) Names() []string {
	var out []string
	for name := range f.Regions {
		out = append(out, name)
	}
	sort.Strings(out)
	return out
}
