package engine

import (
	"context"
	"iter"
	"slices"

	"github.com/lockstep-tx/lockstep/region/slot"
)

const (
	// forcedAtOnce bounds the slots that are adopted by force together. Nothing is copied for them.
	forcedAtOnce = slot.Count / 2
	// plannedPartsAtOnce lets the parts of a large handover wait for the other region together.
	plannedPartsAtOnce = 4
)

// adoptParts adopts moves in parts of one local transaction each, and yields each part as it ends. Forced moves come first.
func (r *Runner) adoptParts(ctx context.Context, moves []Move) iter.Seq2[[]Move, error] {
	var forced, planned []Move
	for _, m := range moves {
		if m.Owner.Forced() {
			forced = append(forced, m)
		} else {
			planned = append(planned, m)
		}
	}
	forcedRounds := slices.Chunk(slices.Collect(slices.Chunk(forced, forcedAtOnce)), 1)
	plannedRounds := slices.Chunk(slices.Collect(slices.Chunk(planned, movesAtOnce)), plannedPartsAtOnce)
	type result struct {
		part []Move
		err  error
	}
	return func(yield func([]Move, error) bool) {
		for _, parts := range slices.AppendSeq(slices.Collect(forcedRounds), plannedRounds) {
			results := make(chan result, len(parts))
			for _, part := range parts {
				go func() { results <- result{part, r.regions.Adopt(ctx, part)} }()
			}
			for range parts {
				if ended := <-results; !yield(ended.part, ended.err) {
					return
				}
			}
		}
	}
}
