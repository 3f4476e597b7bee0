package replica

import (
	"cmp"
	"context"
	"time"
)

// CheckKafka returns an error while the region cannot publish to its own Kafka.
func (s *Service) CheckKafka(ctx context.Context) error { return s.pub.Check(ctx) }

// backlog tracks events that an origin reports but does not publish.
type backlog struct {
	events    int
	published uint64    // sum of the origin's heads
	since     time.Time // when the backlog appeared or publishing last made progress
}

// trackBacklog runs after each report from the origin, with o.mu held.
func (o *origin) trackBacklog() {
	now := backlog{since: o.heard}
	for _, report := range o.words {
		if o.heard.Sub(report.at) < eachEvery+time.Second { // Ignore coordinators that have stopped.
			now.events += max(0, report.live.Unpublished)
		}
	}
	for n := range o.slots {
		now.published += o.slots[n].head
	}
	if o.backlog.events > 0 && now.published == o.backlog.published {
		now.since = o.backlog.since
	}
	o.backlog = now
}

type readFailure struct {
	err   error
	since time.Time
}

// noteRead records the result of reading a partition.
func (o *origin) noteRead(partition int, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if err == nil {
		delete(o.unreadable, partition)
		return
	}
	if o.unreadable == nil {
		o.unreadable = map[int]readFailure{}
	}
	o.unreadable[partition] = readFailure{err, cmp.Or(o.unreadable[partition].since, time.Now())}
}

// notePoll records the outcome of a partition's latest poll of the origin's journal.
func (o *origin) notePoll(partition int, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.polled == nil {
		o.polled = map[int]bool{}
	}
	o.polled[partition] = err == nil
}

// withHealth adds lasting read failures and a stalled backlog to an origin's status.
func (o *origin) withHealth(st OriginStatus) OriginStatus {
	o.mu.Lock()
	defer o.mu.Unlock()
	st.Foreign = o.foreign
	isPolled := true
	for partition, failure := range o.unreadable {
		if time.Since(failure.since) > quiet {
			st.KafkaError = failure.err.Error()
			isPolled = isPolled && o.polled[partition]
		}
	}
	st.ReadsJournal = st.KafkaError != "" && isPolled
	if o.backlog.events > 0 && o.heard.Sub(o.backlog.since) > quiet {
		st.LagEvents += uint64(o.backlog.events)
		st.LagMillis = max(st.LagMillis, time.Since(o.backlog.since).Milliseconds())
	}
	return st
}
