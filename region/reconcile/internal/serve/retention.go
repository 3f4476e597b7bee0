package serve

import (
	"context"
	"fmt"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// This file has a region tell what came late: finishes that its journal took after the time that they bear was looked at. It goes by the
// numbers of the region's own events and by nobody's clock.

// lateNear joins what came late into few spans.
const lateNear = 10 * time.Second

func (s *Served) since(ctx context.Context, q *messages.SinceQuestion) (out messages.SinceAnswer, err error) {
	got, err := s.Journal.Since(ctx, s.Index, q.Heads, q.Before)
	if err != nil {
		return out, err
	}
	var late []messages.Span
	for _, at := range got.Late {
		late = append(late, messages.Span{From: at, To: at + 1})
	}
	awaiting, err := s.awaitingFrom(ctx, messages.WholeMargin)
	return messages.SinceAnswer{Heads: &got.Heads, More: got.More, Late: messages.Joined(late, lateNear.Milliseconds()), Whole: s.wholeFrom(), Awaiting: awaiting}, err
}

// WholeFrom is from when on finished transactions have their bodies here; 0: all have.
func (s *Served) wholeFrom() int64 {
	if s.Bodies == 0 {
		return 0
	}
	return time.Now().Add(-s.Bodies).UnixMilli()
}

// has says whether what finished from a time on can be compared here: rows without bodies are in no sum.
func (s *Served) has(ctx context.Context, from int64) error {
	if whole := s.wholeFrom(); from < whole {
		if awaiting, err := s.awaitingFrom(ctx, 0); err != nil || awaiting != 0 && from >= awaiting {
			return err
		}
		return fmt.Errorf("from: of transactions that finished before %d only the outcome is kept here (--keep-finished %s): ask for less with --since", whole, s.Bodies)
	}
	return nil
}

// trimSlack is how far the clocks of a region's coordinators may be apart: one of them trims, another answers.
const trimSlack = time.Minute

// trimmed says whether a row lacks its bodies because of its age.
func (s *Served) trimmed(finishedAt int64, closed []byte) bool {
	return len(closed) == 0 && finishedAt > 0 && finishedAt < s.wholeFrom()+trimSlack.Milliseconds()
}

// awaitingFrom returns the time from which all records are complete, and stay so until they are verified. It is 0 if the journal does not wait.
// It asks the journal, because a checkpoint can move back, and trimming may not always have waited.
// margin is the distance to keep from the limits that move with the clock.
func (s *Served) awaitingFrom(ctx context.Context, margin time.Duration) (int64, error) {
	if s.Bodies == 0 || s.AwaitsScans == nil || !s.AwaitsScans() {
		return 0, nil
	}
	kept := s.Bodies + messages.LongestWaitForScan
	if s.Keeps > 0 {
		kept = min(kept, s.Keeps)
	}
	trimmed, err := s.Journal.TrimmedBefore(ctx)
	return max(trimmed, time.Now().Add(margin-kept).UnixMilli()), err
}
