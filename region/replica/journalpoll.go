package replica

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/eventlog"
	"github.com/lockstep-tx/lockstep/region/journal"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file reads an origin's journal while its Kafka delivers nothing new.
//
// The events take the same path into this journal as those from Kafka, so seals and ordering are checked as usual.
// The origin still publishes all of them later, and they then count as repeats. The times here only choose when to ask.

const (
	// kafkaSilence is half a second more than the time between two heartbeats.
	kafkaSilence = 1500 * time.Millisecond
	// pollEvery is the pause after an answer, and pollRetry the pause after an error.
	pollEvery = 250 * time.Millisecond
	pollRetry = time.Second
	// pollAnyway is the longest pause. One coordinator's heartbeats can hide that another one has lost Kafka.
	pollAnyway = 5 * time.Second
)

// journalPoll decides when a puller asks the origin's journal.
type journalPoll struct {
	due       time.Time
	last      time.Time
	heard     time.Time // when Kafka was last current
	isPending bool
	failures  int
	// hasRepeats means that Kafka has repeated an event since its last heartbeat. New events may then wait behind a backlog.
	hasRepeats bool
}

// postpone is called when Kafka has shown that it is current.
func (j *journalPoll) postpone(now time.Time) {
	if j.last.IsZero() {
		j.last = now
	}
	j.heard = now
	j.due = now.Add(min(kafkaSilence, j.last.Add(pollAnyway).Sub(now)))
}

// isCurrent reports whether some messages show that Kafka keeps up. isNew reports whether this region lacks an event.
func (j *journalPoll) isCurrent(messages []eventlog.Message, isNew func(*record.Event) bool) (isCurrent bool) {
	for _, m := range messages {
		switch {
		case m.Event != nil && isNew(m.Event):
			isCurrent = true
		case m.Event != nil:
			j.hasRepeats = true
		case m.Beat != nil:
			isCurrent = isCurrent || !j.hasRepeats
			j.hasRepeats = false
		}
	}
	return isCurrent
}

// ended schedules the next poll, which also waits until Kafka is silent.
func (j *journalPoll) ended(now time.Time, err error) {
	j.isPending, j.last = false, now
	pause := pollEvery
	if err == nil {
		j.failures = 0
	} else {
		j.failures++
		pause = pollRetry
	}
	j.due = now.Add(max(pause, j.heard.Add(kafkaSilence).Sub(now)))
}

// pollIfDue starts a poll in the background, so that a silent origin delays nothing else.
// It returns a channel that signals when the next one is due, or nil.
func (p *puller) pollIfDue() <-chan time.Time {
	if !p.s.cfg.KafkaIsOptional || p.poll.isPending {
		return nil
	}
	if wait := time.Until(p.poll.due); wait > 0 {
		return time.After(wait)
	}
	p.poll.isPending = true
	p.reader.poll(func(ctx context.Context) ([]record.Event, error) { return p.s.nextEvents(ctx, p.o, p.into, p.part) })
	return nil
}

// lacks reports whether an event is this puller's, and is neither applied nor waiting in its lane.
func (p *puller) lacks(e *record.Event) bool {
	if !p.into.Covers(e.Slot) {
		return false
	}
	l := p.lane(e.Slot)
	return e.Head.Seq > l.applied && !l.has(e.Head.Seq)
}

// takePolled sorts a poll's events into the lanes.
func (p *puller) takePolled(events []record.Event, err error) {
	p.o.notePoll(p.part, err)
	if err != nil && p.poll.failures%60 == 0 && p.away > 0 {
		p.s.log.Warn("neither another region's Kafka nor its journal can be read", "origin", p.o.peer.Name, "partition", p.part, "err", err)
	}
	p.poll.ended(time.Now(), err)
	for i := range events {
		e := &events[i]
		if p.lacks(e) {
			p.s.m.filled.WithLabelValues(p.o.peer.Name).Inc()
			p.noteBacklog(e)
		}
		p.add(e) // After a cut, an event may reuse a number that its lane counts as applied. Adding it corrects the lane.
	}
}

// nextEvents asks an origin for the events that continue a partition's chains in a journal.
//
// It drops every event that does not continue its chain, or that follows a known forced seal. The origin's publisher may be holding
// such an event back, because it would stop the slot here. If it must be recorded, Kafka delivers it later.
func (s *Service) nextEvents(ctx context.Context, o *origin, into *journal.Journal, partition int) ([]record.Event, error) {
	marks, err := into.PollMarks(ctx)
	if slot.UnlessPartial(err) != nil {
		return nil, fmt.Errorf("read the watermarks: %w", err)
	}
	heads := map[int]record.Head{}
	for n := partition; n < slot.Count; n += s.cfg.Partitions {
		if into.Covers(n) && slot.ErrorFor(err, n) == nil && !o.stopped(n) {
			heads[n] = record.Head{}
		}
	}
	for _, m := range marks {
		if _, isWanted := heads[m.Slot]; isWanted && m.Origin == o.peer.Index {
			heads[m.Slot] = m.Head
		}
	}
	body, err := s.get(ctx, o, NextEventsPath+"?after="+formatPositions(heads))
	if err != nil {
		return nil, err
	}
	events, err := decodeEvents(body)
	if err != nil {
		return nil, fmt.Errorf("decode the events of region %s: %w", o.peer.Name, err)
	}
	return slices.DeleteFunc(events, func(e record.Event) bool {
		head, isWanted := heads[e.Slot]
		if !isWanted || e.Origin() != o.peer.Index || !e.Follows(head) || o.past(e.Slot, e.Head.Seq, e.Epoch) {
			return true
		}
		heads[e.Slot] = e.Head
		return false
	}), nil
}
