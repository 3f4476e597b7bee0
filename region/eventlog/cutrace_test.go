package eventlog

import (
	"context"
	"testing"
)

func TestEventsPastACutAreNotUnpublished(t *testing.T) {
	for _, when := range []string{"before", "while"} {
		t.Run("cut "+when+" the journal is read", func(t *testing.T) {
			s := &source{}
			last := s.add("tag", 600)[589]
			cut := Bound{Slot: last.Slot, Epoch: last.Epoch, Head: last.Head}
			s.stored = []Head{{Slot: last.Slot, Head: last.Head}}
			cfg := s.config(Kafka{Brokers: []string{"127.0.0.1:1"}, Region: "east"})
			journal := &growing{source: s}
			cfg.Source = journal
			if when == "before" {
				cfg.Bounds = func(context.Context) ([]Bound, error) { return []Bound{cut}, nil }
			}
			p := NewPublisher(cfg)
			defer p.link.close()
			journal.then = func() { p.Back(cut) }
			if err := p.begin(t.Context(), p.parts[last.Slot%len(p.parts)]); err != nil || p.Unpublished() != 0 {
				t.Errorf("%d events are unpublished (%v)", p.Unpublished(), err)
			}
		})
	}
}
