package topology

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// EtcdOptions are the settings for an etcd cluster that is shared or requires a password.
type EtcdOptions struct {
	User         string `yaml:"arbiter-user,omitempty"`
	PasswordFile string `yaml:"arbiter-password-file,omitempty"`
	// Prefix is put before every key.
	Prefix string `yaml:"arbiter-prefix,omitempty"`
	// QuotaBytes is used if etcd does not report its quota.
	QuotaBytes int64 `yaml:"arbiter-quota-bytes,omitempty"`
	// Compaction is auto (the default), always or never.
	Compaction string `yaml:"arbiter-compaction,omitempty"`
}

var (
	reservedPrefix = regexp.MustCompile(`/lockstep(-arbiter)?/[0-9]`)
	topicName      = regexp.MustCompile(`^[a-zA-Z0-9._-]{1,249}$`)
)

// Check calls bad for each invalid setting. The key has no "arbiter-" or "etcd-" prefix.
func (o EtcdOptions) Check(bad func(key, problem string)) {
	if (o.User == "") != (o.PasswordFile == "") {
		bad("user", "set both the user and the password file")
	}
	if reservedPrefix.MatchString(o.Prefix) {
		bad("prefix", fmt.Sprintf("%q overlaps Lockstep's own keys; use a name such as /staging", o.Prefix))
	}
	if o.QuotaBytes < 0 {
		bad("quota-bytes", "it must not be negative")
	}
	if !slices.Contains([]string{"", "auto", "always", "never"}, o.Compaction) {
		bad("compaction", fmt.Sprintf("%q is not auto, always or never", o.Compaction))
	}
}

func (f *File) checkKafka(name string, bad func(key, problem string)) {
	r := f.Regions[name]
	if !slices.Contains([]string{"", "plain", "scram-sha-256", "scram-sha-512"}, strings.ToLower(r.KafkaSASL)) {
		bad("sasl", fmt.Sprintf("%q is not plain, scram-sha-256 or scram-sha-512", r.KafkaSASL))
	}
	if off := r.KafkaSASL == ""; off != (r.KafkaUser == "") || off != (r.KafkaPasswordFile == "") {
		bad("sasl", "set kafka-sasl, kafka-user and kafka-password-file together")
	}
	if r.KafkaReplicas < 0 || r.KafkaReplicas > 100 {
		bad("replicas", "it must be between 1 and 100")
	}
	if r.KafkaRetention != 0 && r.KafkaRetention < time.Minute {
		bad("retention", "it must be at least 1m")
	}
	if r.KafkaTopic == "" {
		return
	}
	if !topicName.MatchString(r.KafkaTopic) || r.KafkaTopic == "." || r.KafkaTopic == ".." {
		bad("topic", fmt.Sprintf("%q is not a topic name; use up to 249 letters, digits, dots, dashes and underscores", r.KafkaTopic))
	}
	for _, other := range f.Names() {
		if other != name && r.KafkaTopic == cmp.Or(f.Regions[other].KafkaTopic, "lockstep."+other) {
			bad("topic", fmt.Sprintf("region %s also uses %q; each region needs its own topic name", other, r.KafkaTopic))
		}
	}
}
