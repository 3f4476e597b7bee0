package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/segmentio/kafka-go"

	"github.com/lockstep-tx/lockstep/coordinator/config"
	"github.com/lockstep-tx/lockstep/coordinator/internal/services"
	"github.com/lockstep-tx/lockstep/region/arbiter"
	"github.com/lockstep-tx/lockstep/region/eventlog"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// eventOverhead allows for an event's URLs and metadata in addition to its payloads.
const eventOverhead = 64 << 10

// largestEvent covers a record that has grown to its limit by registered branches or workflow steps.
const largestEvent = 2 << 20

// Topic checks a region's Kafka topic and returns only the problems.
func Topic(ctx context.Context, c *config.Config, f *topology.File, id arbiter.Identity) []Result {
	var r report
	if k, err := services.Kafka(f, c.Region, id); r.require(err, "kafka", "", "Correct the regions file.") {
		if topic, err := eventlog.Describe(ctx, k); r.require(err, "kafka", "", "Run lockstep doctor.") && topic.Partitions > 0 {
			r.topic(c, f, c.Region, topic)
		}
	}
	return slices.DeleteFunc(r, func(result Result) bool { return result.Level == OK })
}

func (r *report) kafka(ctx context.Context, c *config.Config, f *topology.File, name string, id arbiter.Identity) {
	check, region := "kafka "+name, f.Regions[name]
	var topic eventlog.TopicInfo
	k, err := services.Kafka(f, name, id)
	if err == nil {
		topic, err = eventlog.Describe(ctx, k)
	}
	fix := "Start the brokers. Check kafka, kafka-ca, kafka-sasl, kafka-user and kafka-password-file in the regions file."
	if errors.Is(err, kafka.TopicAuthorizationFailed) {
		fix = "Grant the user Read on topic " + topic.Name + "."
	}
	if !r.require(err, check+" connection", strings.Join(region.Kafka, ", "), fix) {
		return
	}
	if strings.EqualFold(region.KafkaSASL, "plain") && k.Options.LoadTLS == nil {
		r.expect(false, Warn, check+" password", "sent unencrypted", "Set kafka-ca or kafka-tls.")
	}
	if name == c.Region {
		detail, fix := "may write to "+topic.Name, "Grant the user Write on topic "+topic.Name+"."
		if topic.Partitions == 0 {
			detail, fix = "may create "+topic.Name, fmt.Sprintf("Create topic %s with %d partitions, or start all brokers and grant the user Create.", topic.Name, f.Partitions)
		}
		r.require(eventlog.CheckAccess(ctx, k, f.Partitions, region.KafkaRetention), check+" rights", detail, fix)
	}
	if topic.Partitions == 0 {
		r.expect(false, Warn, check+" topic", topic.Name+" does not exist yet", "Start a coordinator in "+name+" to create it, then run doctor again.")
		return
	}
	r.topic(c, f, name, topic)
}

func (r *report) topic(c *config.Config, f *topology.File, name string, topic eventlog.TopicInfo) {
	check, region := "kafka "+name+" ", f.Regions[name]
	partitions := fmt.Sprintf("%s has %d, the regions file has %d", topic.Name, topic.Partitions, f.Partitions)
	if topic.Partitions > f.Partitions {
		r.expect(false, Warn, check+"partitions", partitions, "The extra partitions stay unused. Do not change partitions in the regions file.")
	} else {
		r.expect(topic.Partitions == f.Partitions, Fail, check+"partitions", partitions, "Add partitions to the topic.")
	}
	r.expect(topic.Foreign == 0, Warn, check+"sharing", fmt.Sprintf("%d recent messages of other deployments", topic.Foreign), "Give each deployment its own kafka-topic.")
	want := cmp.Or(region.KafkaReplicas, 3)
	r.expect(topic.Replicas >= want, Warn, check+"replication factor", strconv.Itoa(topic.Replicas), fmt.Sprintf("Raise it to %d with kafka-reassign-partitions.sh.", want))
	// number gives 0 for a setting that is not reported.
	number := func(key string) int64 { n, _ := strconv.ParseInt(topic.Settings[key], 10, 64); return n }
	level := Warn
	if int64(topic.InSync) < number("min.insync.replicas") {
		level = Fail
	}
	r.expect(level == Warn && topic.InSync == topic.Replicas, level, check+"in-sync replicas", fmt.Sprintf("%d of %d", topic.InSync, topic.Replicas),
		"Start the missing brokers. Writes need at least min.insync.replicas.")
	if topic.SettingsError != nil {
		r.expect(false, Warn, check+"settings", "not checked: "+topic.SettingsError.Error(), "Grant the user DescribeConfigs on topic "+topic.Name+".")
		return
	}
	setting := func(key string, ok bool, level Level, want any) {
		if value, reported := topic.Settings[key]; reported {
			r.expect(ok, level, check+key, value, fmt.Sprintf("Run kafka-configs.sh --bootstrap-server %s --alter --topic %s --add-config %s=%v", region.Kafka[0], topic.Name, key, want))
		}
	}
	size, retention := int64(c.PayloadBytesMax+eventOverhead), cmp.Or(region.KafkaRetention, eventlog.Retention).Milliseconds()
	setting("min.insync.replicas", topic.Replicas < 3 || number("min.insync.replicas") >= 2, Warn, 2)
	if number("max.message.bytes") < size {
		setting("max.message.bytes", false, Fail, max(size, largestEvent))
	} else {
		setting("max.message.bytes", number("max.message.bytes") >= largestEvent, Warn, largestEvent)
	}
	setting("retention.ms", number("retention.ms") >= retention || number("retention.ms") < 0, Warn, retention)
	setting("cleanup.policy", topic.Settings["cleanup.policy"] == "delete", Warn, "delete")
	setting("unclean.leader.election.enable", topic.Settings["unclean.leader.election.enable"] != "true", Warn, false)
}
