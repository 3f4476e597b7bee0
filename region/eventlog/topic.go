package eventlog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/segmentio/kafka-go"
)

// Ensure creates a region's topic if it is missing. An existing topic with fewer partitions is an error.
// Further partitions stay unused, because writers and readers address partitions by the configured number.
//
// The replication factor is Options.Replicas, or else the larger of the brokers' default and the number of running brokers
// (at most 3). Records expire after retention, where 0 means 7 days, and are never compacted.
func Ensure(ctx context.Context, k Kafka, partitions int, retention time.Duration) error {
	l := connect(k)
	defer l.close()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	brokers, have, err := l.layout(ctx)
	switch {
	case err != nil:
		return err
	case len(have) == 0:
		if err := l.create(ctx, partitions, l.replicas(ctx, k, brokers), cmp.Or(retention, Retention), false); err != nil {
			return fmt.Errorf("make topic %s: %w", l.topic, err)
		}
	case len(have) < partitions:
		return fmt.Errorf("topic %s has %d partitions, but the regions file needs %d; add partitions to the topic", l.topic, len(have), partitions)
	}
	return nil
}

// layout returns the running brokers and the topic's partitions. A missing topic has no partitions.
func (l *link) layout(ctx context.Context) ([]kafka.Broker, []kafka.Partition, error) {
	meta, err := l.Metadata(ctx, &kafka.MetadataRequest{Topics: []string{l.topic}})
	if errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w (the broker closed the connection; it may require kafka-sasl or TLS)", err)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("topic %s: %w", l.topic, err)
	}
	for _, t := range meta.Topics {
		switch {
		case t.Name != l.topic:
		case t.Error == nil:
			return meta.Brokers, t.Partitions, nil
		case errors.Is(t.Error, kafka.TopicAuthorizationFailed):
			return nil, nil, fmt.Errorf("topic %s: %w", l.topic, t.Error)
		}
	}
	return meta.Brokers, nil, nil
}

// brokerDefault lets the cluster choose the replication factor.
const brokerDefault = -1

func (l *link) replicas(ctx context.Context, k Kafka, brokers []kafka.Broker) int {
	if k.Options.Replicas != 0 || len(brokers) == 0 {
		return cmp.Or(k.Options.Replicas, brokerDefault)
	}
	const key = "default.replication.factor"
	settings, err := l.settings(ctx, kafka.ResourceTypeBroker, strconv.Itoa(brokers[0].ID), key)
	configured, parseErr := strconv.Atoi(settings[key])
	if (err != nil || parseErr != nil) && len(brokers) < 3 { // The user may lack the right to read it.
		return brokerDefault
	}
	if configured > len(brokers) {
		return brokerDefault
	}
	return max(configured, min(3, len(brokers)))
}

func (l *link) settings(ctx context.Context, kind kafka.ResourceType, name string, keys ...string) (map[string]string, error) {
	res, err := l.DescribeConfigs(ctx, &kafka.DescribeConfigsRequest{
		Resources: []kafka.DescribeConfigRequestResource{{ResourceType: kind, ResourceName: name, ConfigNames: keys}},
	})
	if err != nil {
		return nil, err
	}
	settings := map[string]string{}
	for _, resource := range res.Resources {
		if resource.Error != nil {
			return nil, resource.Error
		}
		for _, entry := range resource.ConfigEntries {
			settings[entry.ConfigName] = entry.ConfigValue
		}
	}
	return settings, nil
}

func (l *link) create(ctx context.Context, partitions, replicas int, retention time.Duration, validateOnly bool) error {
	settings := []kafka.ConfigEntry{
		{ConfigName: "cleanup.policy", ConfigValue: "delete"},
		{ConfigName: "retention.ms", ConfigValue: strconv.FormatInt(retention.Milliseconds(), 10)},
	}
	required := len(settings)
	if replicas != brokerDefault {
		settings = append(settings, kafka.ConfigEntry{ConfigName: "min.insync.replicas", ConfigValue: strconv.Itoa((replicas + 1) / 2)})
	}
	settings = append(settings,
		kafka.ConfigEntry{ConfigName: "max.message.bytes", ConfigValue: strconv.Itoa(eventBytes)},
		kafka.ConfigEntry{ConfigName: "unclean.leader.election.enable", ConfigValue: "false"})
	// A cluster's creation policy may forbid the optional settings. Drop them from the end until it accepts the topic.
	for ; ; settings = settings[:len(settings)-1] {
		res, err := l.CreateTopics(ctx, &kafka.CreateTopicsRequest{ValidateOnly: validateOnly, Topics: []kafka.TopicConfig{{
			Topic: l.topic, NumPartitions: partitions, ReplicationFactor: replicas, ConfigEntries: settings,
		}}})
		if err != nil {
			return err
		}
		err = res.Errors[l.topic]
		if errors.Is(err, kafka.TopicAlreadyExists) {
			return nil
		}
		if len(settings) == required || !errors.Is(err, kafka.PolicyViolation) && !errors.Is(err, kafka.InvalidConfiguration) {
			return err
		}
	}
}
