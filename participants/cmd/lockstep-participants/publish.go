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

	"github.com/lockstep-tx/lockstep/participants/internal/keyfiles"
	"github.com/lockstep-tx/lockstep/region/topology"
)

// publisher writes subscribers' messages to this region's Kafka.
type publisher struct{ *kafka.Writer }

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
	return publisher{&kafka.Writer{
		Addr: kafka.TCP(region.Kafka...), Transport: transport, Balancer: &kafka.Murmur2Balancer{}, RequiredAcks: kafka.RequireAll,
		BatchSize: 1000, BatchTimeout: 10 * time.Millisecond, MaxAttempts: 2,
	}}, nil
}

func (p publisher) publish(ctx context.Context, topic string, keys []string, values [][]byte) error {
	messages := make([]kafka.Message, len(keys))
	for i := range messages {
		messages[i] = kafka.Message{Topic: topic, Key: []byte(keys[i]), Value: values[i]}
	}
	return p.WriteMessages(ctx, messages...)
}
