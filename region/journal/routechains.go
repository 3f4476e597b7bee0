package journal

import (
	"context"
	"maps"
	"slices"

	"github.com/lockstep-tx/lockstep/coordinator/record"
	"github.com/lockstep-tx/lockstep/region/slot"
)

// This file routes the work on chains and their positions to the databases.

// EventsAfter returns up to limit events of a chain that follow a number without a gap. It returns ErrTrimmed if the first has expired.
func (j *Journal) EventsAfter(ctx context.Context, origin, n int, after uint64, limit int) ([]record.Event, error) {
	return use(ctx, j.of(n), func(ctx context.Context, db *database) ([]record.Event, error) {
		return db.EventsAfter(ctx, origin, n, after, limit)
	})
}

func slotOfSpan(span Span) int { return span.Slot }

// readSpans returns the spans' events in the order of the spans.
func (j *Journal) readSpans(ctx context.Context, spans []Span) ([]spanEvents, error) {
	parts, used := divide(j, spans, slotOfSpan)
	found, err := gather(ctx, used, func(ctx context.Context, db *database) ([]spanEvents, error) {
		return db.readSpans(ctx, parts[db.index])
	})
	if err != nil {
		return nil, err
	}
	ordered := make([]spanEvents, len(spans))
	for i, span := range spans {
		rest := &found[j.of(span.Slot).index]
		ordered[i] = (*rest)[0]
		*rest = (*rest)[1:]
	}
	return ordered, nil
}

// SpanEvents has a span's events up to its first gap. Err says why they cannot be read, and does not concern other spans.
type SpanEvents struct {
	Events []record.Event
	Err    error
}

// EventsIn is EventsAfter for many chains at once. The results have the order of the spans.
func (j *Journal) EventsIn(ctx context.Context, spans []Span) ([]SpanEvents, error) {
	found, err := j.readSpans(ctx, spans)
	if err != nil {
		return nil, err
	}
	chains := make([]SpanEvents, len(spans))
	for i, span := range spans {
		chains[i].Events, chains[i].Err = found[i].contiguous(span.After)
	}
	return chains, nil
}

// EachFinished reads the transactions that finished in some spans. A span is read to its end or its first gap.
// visit receives consecutive parts of it, so a caller can resume after an error.
func (j *Journal) EachFinished(ctx context.Context, spans []Span, visit func(read Span, finished []*record.Tx) error) error {
	parts, used := divide(j, spans, slotOfSpan)
	return used.inTurn(ctx, func(ctx context.Context, db *database) error { return db.EachFinished(ctx, parts[db.index], visit) })
}

// mergeMarks orders the results of gather by origin and slot. A database counts only for its own slots.
func mergeMarks(parts [][]Mark, err error) ([]Mark, error) {
	if len(parts) == 1 {
		return parts[0], err
	}
	var byOrigin [][]Mark
	for i, part := range parts {
		for _, m := range part {
			if indexOf(m.Slot, len(parts)) != i {
				continue
			}
			at, exists := slices.BinarySearchFunc(byOrigin, m.Origin, func(marks []Mark, origin int) int { return marks[0].Origin - origin })
			if !exists {
				byOrigin = slices.Insert(byOrigin, at, make([]Mark, 0, slot.Count))
			}
			byOrigin[at] = append(byOrigin[at], m)
		}
	}
	return slices.Concat(byOrigin...), err
}

// Marks returns how far the journal has the other regions' chains, by origin and slot.
func (j *Journal) Marks(ctx context.Context) ([]Mark, error) {
	return mergeMarks(gather(ctx, j, func(ctx context.Context, db *database) ([]Mark, error) { return db.Marks(ctx) }))
}

// PollMarks is Marks for a polling loop. The caller must not change the result.
func (j *Journal) PollMarks(ctx context.Context) ([]Mark, error) {
	return mergeMarks(gather(ctx, j, func(ctx context.Context, db *database) ([]Mark, error) { return db.PollMarks(ctx) }))
}

// Published returns the positions that SetPublished has saved.
func (j *Journal) Published(ctx context.Context, origin int) ([]Mark, error) {
	return mergeMarks(gather(ctx, j, func(ctx context.Context, db *database) ([]Mark, error) { return db.Published(ctx, origin) }))
}

// PollPublished is Published of the journal's own region for a polling loop. The caller must not change the result.
func (j *Journal) PollPublished(ctx context.Context, origin int) ([]Mark, error) {
	return mergeMarks(gather(ctx, j, func(ctx context.Context, db *database) ([]Mark, error) { return db.PollPublished(ctx, origin) }))
}

// SetPublished saves how far chains were published. Only a cut lowers a position.
func (j *Journal) SetPublished(ctx context.Context, marks []Mark) error {
	parts, used := divide(j, marks, func(m Mark) int { return m.Slot })
	return used.each(ctx, func(ctx context.Context, db *database) error { return db.SetPublished(ctx, parts[db.index]) })
}

// UnreadIn is Unread for the slots of some of a topic's partitions.
func (j *Journal) UnreadIn(ctx context.Context, origin, partitions int, wanted []int) ([]int, error) {
	return concat(gather(ctx, j, func(ctx context.Context, db *database) ([]int, error) {
		return db.UnreadIn(ctx, origin, partitions, wanted)
	}))
}

// Applied returns how far the participants' replicas have the chains, by origin and slot.
func (j *Journal) Applied(ctx context.Context) (map[[2]int]uint64, error) {
	found, err := gather(ctx, j, func(ctx context.Context, db *database) (map[[2]int]uint64, error) { return db.Applied(ctx) })
	return union(found, slotOfChain), err
}

// PollApplied is Applied for a polling loop. The caller must not change the result.
func (j *Journal) PollApplied(ctx context.Context) (map[[2]int]uint64, error) {
	found, err := gather(ctx, j, func(ctx context.Context, db *database) (map[[2]int]uint64, error) { return db.PollApplied(ctx) })
	return union(found, slotOfChain), err
}

// SetApplied saves the result of Applied. Only a cut lowers a position.
func (j *Journal) SetApplied(ctx context.Context, seqs map[[2]int]uint64) error {
	parts, used := divideMap(j, seqs, slotOfChain)
	return used.each(ctx, func(ctx context.Context, db *database) error { return db.SetApplied(ctx, parts[db.index]) })
}

// Acknowledge saves how far a peer has this region's chains, by slot. From then on, Trim keeps the events that the peer lacks.
func (j *Journal) Acknowledge(ctx context.Context, origin, peer int, seqs map[int]uint64) error {
	parts, used := divideMap(j, seqs, slotItself)
	return used.each(ctx, func(ctx context.Context, db *database) error {
		return db.Acknowledge(ctx, origin, peer, parts[db.index])
	})
}

// Acknowledged returns the positions that Acknowledge has saved, by peer and slot.
func (j *Journal) Acknowledged(ctx context.Context, origin int) (map[int]map[int]uint64, error) {
	found, err := gather(ctx, j, func(ctx context.Context, db *database) (map[int]map[int]uint64, error) {
		return db.Acknowledged(ctx, origin)
	})
	all := map[int]map[int]uint64{}
	for i, part := range found {
		for peer, seqs := range part {
			maps.DeleteFunc(seqs, func(n int, _ uint64) bool { return !j.all[i].has(n) })
			if all[peer] == nil {
				all[peer] = seqs
			} else {
				maps.Copy(all[peer], seqs)
			}
		}
	}
	return all, err
}

// ForgetPeer deletes a removed region's acknowledgements, so that Trim no longer waits for it.
func (j *Journal) ForgetPeer(ctx context.Context, peer int) error {
	return j.each(ctx, func(ctx context.Context, db *database) error { return db.ForgetPeer(ctx, peer) })
}

// Offsets returns where to continue in the partitions of an origin's Kafka, so that no database misses an event.
func (j *Journal) Offsets(ctx context.Context, origin int) (map[int]int64, error) {
	found, err := gather(ctx, j, func(ctx context.Context, db *database) (map[int]int64, error) { return db.Offsets(ctx, origin) })
	lowest := found[j.covered[0].index]
	for _, db := range j.covered {
		for partition, offset := range lowest {
			lowest[partition] = min(offset, found[db.index][partition])
		}
	}
	return lowest, err
}

// Unstop resumes a chain after its watermark, and reports whether it was stopped.
func (j *Journal) Unstop(ctx context.Context, origin, n int) (bool, error) {
	return use(ctx, j.of(n), func(ctx context.Context, db *database) (bool, error) { return db.Unstop(ctx, origin, n) })
}
