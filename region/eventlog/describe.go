package eventlog

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/segmentio/kafka-go"
	"golang.org/x/sync/errgroup"
)

// TopicInfo describes a region's topic.
type TopicInfo struct {
	Name string
	// Partitions is 0 if the topic does not exist. Replicas and InSync are the lowest counts of any partition.
	Partitions, Replicas, InSync int
	// Settings is the topic's configuration, unless SettingsError says why it could not be read.
	Settings      map[string]string
	SettingsError error
	// Foreign counts other deployments' messages among the last 20 of each partition.
	Foreign int
}

// Describe reads a topic's layout, settings and latest messages. It changes nothing.
func Describe(ctx context.Context, k Kafka) (TopicInfo, error) {
	l := connect(k)
	defer l.close()
	ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
	defer cancel()
	_, partitions, err := l.layout(ctx)
	info := TopicInfo{Name: l.topic, Partitions: len(partitions)}
	if err != nil || len(partitions) == 0 {
		return info, err
	}
	info.Settings, info.SettingsError = l.settings(ctx, kafka.ResourceTypeTopic, l.topic,
		"min.insync.replicas", "cleanup.policy", "max.message.bytes", "retention.ms", "unclean.leader.election.enable")
	info.Replicas, info.InSync = len(partitions[0].Replicas), len(partitions[0].Isr)
	var foreign atomic.Int64
	var group errgroup.Group
	group.SetLimit(32)
	for _, p := range partitions {
		info.Replicas, info.InSync = min(info.Replicas, len(p.Replicas)), min(info.InSync, len(p.Isr))
		group.Go(func() error {
			first, end, err := l.offsetAt(ctx, p.ID, time.UnixMilli(1))
			if err != nil {
				return err
			}
			reader := Reader{cfg: ReaderConfig{Kafka: k, Partition: p.ID, Partitions: len(partitions)}, link: l, next: max(first, end-20)}
			chunk, err := reader.Read(ctx)
			foreign.Add(int64(chunk.Foreign))
			return err
		})
	}
	err = group.Wait()
	info.Foreign = int(foreign.Load())
	return info, err
}

// CheckAccess verifies that the user may write to the topic, or create it if it is missing. It stores nothing.
func CheckAccess(ctx context.Context, k Kafka, partitions int, retention time.Duration) error {
	l := connect(k)
	defer l.close()
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	brokers, have, err := l.layout(ctx)
	if err != nil {
		return err
	}
	if len(have) == 0 {
		return l.create(ctx, partitions, l.replicas(ctx, k, brokers), cmp.Or(retention, Retention), true)
	}
	// Brokers authorise a write before they reject its acks value.
	const invalidAcks = 2
	res, err := l.Produce(ctx, &kafka.ProduceRequest{Topic: l.topic, RequiredAcks: invalidAcks,
		Records: kafka.NewRecordReader(kafka.Record{Time: time.Now(), Key: kafka.NewBytes([]byte("probe"))})})
	if err != nil || errors.Is(res.Error, kafka.InvalidRequiredAcks) {
		return err
	}
	return res.Error
}
