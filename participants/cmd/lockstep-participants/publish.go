package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"
	"golang.org/x/sync/errgroup"

	"github.com/lockstep-tx/lockstep/participants/internal/keyfiles"
	"github.com/lockstep-tx/lockstep/region/delay"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// publisher writes subscribers' messages to this region's Kafka.
// A kafka.Writer would keep every batch that has timed out, and its Close would wait for them.
type publisher struct {
	client    *kafka.Client
	transport *kafka.Transport
	// newPartitions is the size of a missing topic that it creates: -1 for the brokers' default, or 0 to create none.
	newPartitions int
}

// produceBytesMax stays below the brokers' default limit for one batch.
const produceBytesMax = 900 << 10

func newPublisher(regionsFile, name string, log *slog.Logger) (publisher, error) {
	file, err := topology.Load(regionsFile)
	if err != nil {
		return publisher{}, err
	}
	region, known := file.Regions[name]
	if !known {
		return publisher{}, fmt.Errorf("--region: %s has no region %q", regionsFile, name)
	}
	secure, tlsErr := region.KafkaTLS()
	login, err := region.KafkaLogin(func(path string) (string, error) {
		password, err := keyfiles.Parsed(path, log, func(text []byte) (string, error) {
			return strings.TrimRight(strings.TrimPrefix(string(text), "\ufeff"), "\r\n"), nil
		})
		if err != nil {
			return "", err
		}
		return password.Get(), nil
	})
	if err := errors.Join(tlsErr, err); err != nil {
		return publisher{}, fmt.Errorf("%s: regions.%s: %w", regionsFile, name, err)
	}
	transport := &kafka.Transport{ClientID: "lockstep-payments", SASL: login}
	if secure != nil {
		transport.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			current, err := region.KafkaTLS()
			if err != nil {
				return nil, err
			}
			return (&tls.Dialer{Config: current}).DialContext(ctx, network, address)
		}
	}
	return publisher{client: &kafka.Client{Addr: kafka.TCP(region.Kafka...), Transport: transport}, transport: transport}, nil
}

// Close does not wait for the brokers.
func (p publisher) Close() error {
	p.transport.CloseIdleConnections()
	return nil
}

// publish returns when all replicas have the messages, or ctx ends. Messages with one key keep their order.
func (p publisher) publish(ctx context.Context, topic string, keys []string, values [][]byte) error {
	partitions, err := p.partitionsOf(ctx, topic)
	if errors.Is(err, kafka.UnknownTopicOrPartition) {
		partitions, err = p.create(ctx, topic)
	}
	if err != nil {
		return err
	}
	byPartition := map[int][]kafka.Message{}
	for i, key := range keys {
		message := kafka.Message{Key: []byte(key), Value: values[i]}
		partition := kafka.Murmur2Balancer{}.Balance(message, partitions...)
		byPartition[partition] = append(byPartition[partition], message)
	}
	var writes errgroup.Group
	for partition, messages := range byPartition {
		writes.Go(func() error { return p.produce(ctx, topic, partition, messages) })
	}
	return writes.Wait()
}

// create uses the brokers' default for the replicas.
func (p publisher) create(ctx context.Context, topic string) (partitions []int, _ error) {
	if p.newPartitions == 0 {
		return nil, errors.New("this region's Kafka has no such topic; create it, or run the service with --create-topics")
	}
	response, err := p.client.CreateTopics(ctx, &kafka.CreateTopicsRequest{Topics: []kafka.TopicConfig{{Topic: topic, NumPartitions: p.newPartitions, ReplicationFactor: -1}}})
	if err == nil && !errors.Is(response.Errors[topic], kafka.TopicAlreadyExists) {
		err = response.Errors[topic]
	}
	if err != nil {
		return nil, fmt.Errorf("create it: %w", err)
	}
	for { // The transport's metadata may lag.
		if partitions, err = p.partitionsOf(ctx, topic); !errors.Is(err, kafka.UnknownTopicOrPartition) {
			return partitions, err
		}
		if !delay.Wait(ctx, 100*time.Millisecond) {
			return nil, fmt.Errorf("wait for its partitions: %w", err)
		}
	}
}

func (p publisher) partitionsOf(ctx context.Context, topic string) (partitions []int, _ error) {
	metadata, err := p.client.Metadata(ctx, &kafka.MetadataRequest{Topics: []string{topic}})
	if err != nil {
		return nil, err
	}
	for _, found := range metadata.Topics {
		if found.Error != nil {
			return nil, found.Error
		}
		for n := range found.Partitions {
			partitions = append(partitions, n)
		}
	}
	if len(partitions) == 0 {
		return nil, kafka.UnknownTopicOrPartition
	}
	return partitions, nil
}

func (p publisher) produce(ctx context.Context, topic string, partition int, messages []kafka.Message) error {
	for len(messages) > 0 {
		var records []kafka.Record
		for size := 0; len(messages) > 0; messages = messages[1:] {
			next := messages[0]
			if size += len(next.Key) + len(next.Value); size > produceBytesMax && len(records) > 0 {
				break
			}
			records = append(records, kafka.Record{Time: time.Now(), Key: kafka.NewBytes(next.Key), Value: kafka.NewBytes(next.Value)})
		}
		response, err := p.client.Produce(ctx, &kafka.ProduceRequest{
			Topic: topic, Partition: partition, RequiredAcks: kafka.RequireAll, Records: kafka.NewRecordReader(records...),
		})
		if err == nil {
			err = response.Error
		}
		if err != nil {
			return fmt.Errorf("write to %s/%d: %w", topic, partition, err)
		}
	}
	return nil
}
