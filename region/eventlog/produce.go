package eventlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/segmentio/kafka-go"
)

// outgoing is a message to publish.
type outgoing struct{ key, value []byte }

// produce writes messages in order and waits for all in-sync replicas. After an error, any of them may have been written.
func (p *Publisher) produce(ctx context.Context, partition int, batch []outgoing) error {
	err := p.writeSplitting(ctx, partition, batch)
	t := p.parts[partition]
	t.mu.Lock()
	t.writeErr = err
	t.mu.Unlock()
	if err != nil {
		p.link.forgetBrokers()
		select {
		case p.failed <- struct{}{}: // The topic may have been deleted.
		default:
		}
	}
	return err
}

// writeSplitting halves a batch until the topic accepts it, and makes later batches smaller.
func (p *Publisher) writeSplitting(ctx context.Context, partition int, batch []outgoing) error {
	err := p.write(ctx, partition, batch)
	if !errors.Is(err, kafka.MessageSizeTooLarge) && !errors.Is(err, kafka.RecordListTooLarge) {
		return err
	}
	size := 0
	for _, m := range batch {
		size += len(m.value)
	}
	if len(batch) == 1 {
		return fmt.Errorf("a message of %d bytes does not fit; raise max.message.bytes of topic %s: %w", size, p.link.topic, err)
	}
	p.batchLimit.Store(int64(size / 2))
	if err := p.writeSplitting(ctx, partition, batch[:len(batch)/2]); err != nil {
		return err
	}
	return p.writeSplitting(ctx, partition, batch[len(batch)/2:])
}

func (p *Publisher) write(ctx context.Context, partition int, batch []outgoing) error {
	var headers []kafka.Header
	if id := p.cfg.Kafka.Options.Deployment; id != "" {
		headers = []kafka.Header{{Key: deploymentHeader, Value: []byte(id)}}
	}
	records, now := make([]kafka.Record, len(batch)), time.Now()
	for i, m := range batch {
		records[i] = kafka.Record{Time: now, Key: kafka.NewBytes(m.key), Value: kafka.NewBytes(m.value), Headers: headers}
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	res, err := p.link.Produce(ctx, &kafka.ProduceRequest{
		Topic: p.link.topic, Partition: partition, RequiredAcks: kafka.RequireAll, Records: kafka.NewRecordReader(records...),
	})
	switch {
	case err != nil:
		return err
	case res == nil:
		return errors.New("the broker was not asked to acknowledge")
	}
	return res.Error
}

// Check returns an error if the topic is unusable or the last write to a partition failed. Heartbeats keep the result current.
// A process that publishes no partition asks a broker instead.
func (p *Publisher) Check(ctx context.Context) error {
	if err := p.topicErr.Load(); err == nil {
		return fmt.Errorf("topic %s: no answer from the brokers yet", p.link.topic)
	} else if *err != nil {
		return *err
	}
	publishing := false
	for _, t := range p.parts {
		t.mu.Lock()
		active, err := len(t.active) > 0, t.writeErr
		t.mu.Unlock()
		if active && err != nil {
			return fmt.Errorf("write to %s/%d: %w", p.link.topic, t.n, err)
		}
		publishing = publishing || active
	}
	if publishing {
		return nil
	}
	l := connect(p.cfg.Kafka) // An open link would answer from its cache.
	defer l.close()
	_, _, err := l.layout(ctx)
	return err
}
