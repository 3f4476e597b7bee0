package eventlog

import (
	"context"
	"slices"
	"testing"

	"github.com/lockstep-tx/lockstep/region/slot"
)

// The applier follows the publisher's positions, so they must include what the previous holder published last.
func TestANewHolderCatchesUpWithThePreviousOne(t *testing.T) {
	_, k := cluster(t)
	s, n := &source{}, slot.Of("{a}")
	cfg := s.config(k)
	cfg.Publishes = func(other int) bool { return other == n }
	cfg.Unread = func(context.Context) ([]int, error) { return nil, nil }
	p := NewPublisher(cfg)
	if got := p.Starting(); !slices.Equal(got, []int{n}) {
		t.Errorf("the starting slots are %v, want %d", got, n)
	}
	s.add("a", 1)
	run(t, p)
	r := NewReader(ReaderConfig{Kafka: k, Index: 1, Partition: n % 2, Partitions: 2})
	defer r.Close()
	until(t, r, func(all []Message, _ Chunk) bool { return len(numbers(all, n)) > 0 })
	if got := p.Starting(); len(got) > 0 {
		t.Errorf("the slots %v are still starting", got)
	}

	late := Head{n, s.add("a", 1)[0].Head}
	if err := cfg.Store(t.Context(), []Head{late}); err != nil {
		t.Fatal(err)
	}
	until(t, r, func([]Message, Chunk) bool { return slices.Contains(p.Heads(), late) })
}

// A status of 0 tells an operator that the region can be stopped without a loss.
func TestEventsAreUnpublishedWhileTheirSlotStarts(t *testing.T) {
	s, n := &source{}, slot.Of("{a}")
	cfg := s.config(Kafka{Brokers: []string{"127.0.0.1:1"}, Region: "east"})
	cfg.Publishes = func(other int) bool { return other == n }
	p := NewPublisher(cfg)
	defer p.link.close()
	p.Appended(slices.Concat(s.add("a", 3), s.add("another process publishes this", 2)))
	if got := p.Unpublished(); got != 3 {
		t.Errorf("before the start, %d events are unpublished, want 3", got)
	}
	if err := p.begin(t.Context(), p.parts[n%len(p.parts)]); err != nil || p.Unpublished() != 3 {
		t.Errorf("after the start, %d events are unpublished, want 3: %v", p.Unpublished(), err)
	}
}
