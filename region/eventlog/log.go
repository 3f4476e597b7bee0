// Package eventlog carries events from a region to the others by Kafka: a topic per origin region, lockstep.<region>,
// partition = slot modulo the number of partitions, which never changes.
//
// The law it keeps: Kafka is a pipe that may lose, repeat and reorder, and nothing here promises more. A Publisher writes
// each slot's events in the order of their numbers, one batch in flight per partition, acknowledged by all replicas, and
// never goes past one that is not acknowledged; it repeats, so that events come more than once. A Reader is pinned to a
// partition, belongs to no consumer group and says what it skipped. Whoever applies the events compares numbers and chains.
//
// kafka-go's low-level calls are used, one request for one batch: its Writer hides retries and a queue, its Reader skips
// expired offsets in silence (reference/multi-region.md 3).
//
// It is tested against the embedded broker (RunBroker) and, with the tag servers, against Apache Kafka, by region/replica's
// suite and its own.
package eventlog

import (
	"cmp"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"time"

	"github.com/segmentio/kafka-go"
	"github.com/segmentio/kafka-go/sasl"
)

// Retention of a topic where nothing else is configured.
const Retention = 7 * 24 * time.Hour

// Partitions of a topic where nothing else is configured.
const Partitions = 4

// Topic is the topic of an origin region.
func Topic(region string) string { return "lockstep." + region }

// Named limits of calls. A call's context always has a deadline: kafka-go frees a connection by nothing else.
const (
	callTimeout = 6 * time.Second // half of it is what the broker is told
	dialTimeout = 3 * time.Second
	fetchWait   = 250 * time.Millisecond
	fetchBytes  = 4 << 20 // a larger batch comes all the same, alone
	eventBytes  = 4 << 20 // the largest message that a topic takes
)

// Kafka says where a region's brokers are.
type Kafka struct {
	Brokers []string
	// TLS, where set, is used for all connections.
	TLS *tls.Config
	// Region whose topic is meant.
	Region  string
	Options Options
}

// Options are the settings for a Kafka cluster that is shared or requires authentication.
type Options struct {
	// Topic replaces the default name, lockstep.REGION.
	Topic string
	// Replicas is the replication factor of a new topic; see Ensure for the default.
	Replicas int
	// Deployment is sent in a header of every message. If it is set, readers skip messages with another ID or none.
	Deployment string
	// AcceptUnmarked makes readers accept messages without an ID, which older releases write.
	AcceptUnmarked bool
	SASL           sasl.Mechanism
	// LoadTLS replaces Kafka.TLS. It is called for each connection and must return a configuration or an error.
	LoadTLS func() (*tls.Config, error)
}

const deploymentHeader = "lockstep-deployment"

// foreign reports whether a message belongs to another deployment.
func (o *Options) foreign(headers []kafka.Header) bool {
	if o.Deployment == "" {
		return false
	}
	for _, h := range headers {
		if h.Key == deploymentHeader {
			return string(h.Value) != o.Deployment
		}
	}
	return !o.AcceptUnmarked
}

// link is a client for one topic.
type link struct {
	*kafka.Client
	topic string
	end   context.CancelFunc
}

// connect returns a link for a short task, which may wait for the topic's metadata to change.
func connect(k Kafka) *link { return connectWith(k, time.Second) }

// connectLasting returns a link that rarely polls for metadata. Its user must call forgetBrokers after a failure.
func connectLasting(k Kafka) *link { return connectWith(k, 30*time.Second) }

// forgetBrokers makes the next request connect again and look up the partitions' leaders.
func (l *link) forgetBrokers() { l.Transport.(*kafka.Transport).CloseIdleConnections() }

func connectWith(k Kafka, metadataTTL time.Duration) *link {
	ctx, end := context.WithCancel(context.Background())
	topic := cmp.Or(k.Options.Topic, Topic(k.Region))
	transport := &kafka.Transport{
		DialTimeout: dialTimeout, IdleTimeout: 30 * time.Second, MetadataTTL: metadataTTL, MetadataTopics: []string{topic},
		ClientID: "lockstep", TLS: k.TLS, SASL: k.Options.SASL, Context: ctx,
	}
	if k.Options.LoadTLS != nil {
		transport.TLS = nil
		transport.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			current, err := k.Options.LoadTLS()
			if err != nil {
				return nil, err
			}
			return (&tls.Dialer{Config: current}).DialContext(ctx, network, address)
		}
	}
	return &link{topic: topic, end: end, Client: &kafka.Client{Addr: kafka.TCP(k.Brokers...), Timeout: callTimeout, Transport: transport}}
}

func (l *link) close() {
	l.end()
	l.forgetBrokers()
}

func logger(l *slog.Logger) *slog.Logger {
	if l == nil {
		return slog.New(slog.DiscardHandler)
	}
	return l
}
