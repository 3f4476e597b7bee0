package serve

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file compares the outbox with the topic (D22): what a region has noted as published must stand in its topic. The peers may
// have had it from the journal meanwhile; who comes later, or after them, reads the topic.

// Topic is the region's own topic, as far as it is looked into here; region/replica's.
type Topic interface {
	// Lacking takes out of want, by slot and number, what stands in the topic since a time.
	Lacking(ctx context.Context, since time.Time, want map[int]map[uint64]bool) error
	// Keeps is for how long the topic keeps what was published.
	Keeps() time.Duration
	PublishAgain(ctx context.Context, n int, seqs []uint64) (int, error)
}

const (
	// early is how much earlier than a transaction finished its decision may have been published, by whatever clock; usual is how much
	// it is where clocks agree: what is not found from then on is looked for from further back.
	early, usual = 10 * time.Minute, 30 * time.Second
	// retentionMargin: what the topic is about to let go is not asked for.
	retentionMargin = time.Hour
	// unsentMax bounds the numbers of one finding; the rest is found when those are there again.
	unsentMax = 1000
)

// outbox looks for what finished in [from, to) (unix ms), is noted as published, and is not in the topic.
func (s *Served) outbox(ctx context.Context, from, to int64) (out messages.OutboxAnswer, err error) {
	if s.Topic == nil {
		return out, nil
	}
	from = max(from, time.Now().Add(retentionMargin-s.Topic.Keeps()).UnixMilli())
	// The note is read first, and the topic last: what was noted before stands in what is read then.
	marks, err := s.Journal.Published(ctx, s.Index)
	if err != nil {
		return out, err
	}
	noted := map[int]uint64{}
	for _, m := range marks {
		noted[m.Slot] = m.Head.Seq
	}
	want, gids := map[int]map[uint64]bool{}, map[[2]uint64]string{}
	add := func(tx *record.Tx, n int, seq, epoch uint64) {
		if slot.Epoch(epoch).Region() != s.Index || seq == 0 || seq > noted[n] {
			return
		}
		if want[n] == nil {
			want[n] = map[uint64]bool{}
		}
		if !want[n][seq] {
			out.Checked++
		}
		want[n][seq], gids[[2]uint64{uint64(n), seq}] = true, string(tx.State.Gid)
	}
	for at := from; at < to; {
		rows, last, err := s.Journal.FinishedBetween(ctx, at, to, finishedMax, func(tx *record.Tx, n int) {
			if tx.State.DecidedAt >= from {
				add(tx, n, tx.Decision.Seq, tx.DecisionEpoch)
			}
			add(tx, n, tx.Finish.Seq, tx.FinishEpoch)
		})
		if err != nil {
			return out, err
		}
		if rows < finishedMax {
			break
		}
		at = max(last, at+1)
	}
	since := from - early.Milliseconds()
	for _, back := range []time.Duration{usual, early} {
		switch err := s.Topic.Lacking(ctx, time.UnixMilli(from).Add(-back), want); {
		case err != nil && s.TopicIsOptional && ctx.Err() == nil:
			return messages.OutboxAnswer{Unread: err.Error()}, nil
		case err != nil:
			return out, err
		}
		maps.DeleteFunc(want, func(_ int, seqs map[uint64]bool) bool { return len(seqs) == 0 })
	}
	for n, seqs := range want {
		u := messages.Unsent{Slot: n, Noted: noted[n], Since: since}
		for seq := range seqs {
			u.Seqs = append(u.Seqs, seq)
		}
		slices.Sort(u.Seqs)
		u.Gid = gids[[2]uint64{uint64(n), u.Seqs[0]}]
		u.Seqs = u.Seqs[:min(len(u.Seqs), unsentMax)]
		out.Unsent = append(out.Unsent, u)
	}
	slices.SortFunc(out.Unsent, func(a, b messages.Unsent) int { return a.Slot - b.Slot })
	return out, nil
}

// publish publishes again what of a finding the topic still lacks.
func (s *Served) publish(ctx context.Context, u messages.Unsent) (int, error) {
	if s.Topic == nil {
		return 0, fmt.Errorf("this coordinator has no topic")
	}
	if u.Slot < 0 || u.Slot >= slot.Count || len(u.Seqs) > unsentMax {
		return 0, fmt.Errorf("slot %d of %d, %d events of at most %d", u.Slot, slot.Count, len(u.Seqs), unsentMax)
	}
	want := map[int]map[uint64]bool{u.Slot: {}}
	for _, seq := range u.Seqs {
		want[u.Slot][seq] = true
	}
	if err := s.Topic.Lacking(ctx, time.UnixMilli(u.Since), want); err != nil {
		return 0, err
	}
	var again []uint64
	for seq := range want[u.Slot] {
		again = append(again, seq)
	}
	slices.Sort(again)
	return s.Topic.PublishAgain(ctx, u.Slot, again)
}
