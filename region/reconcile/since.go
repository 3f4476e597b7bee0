package reconcile

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/journal"
)

// This file has a region tell what came late: finishes that its journal took after the time that they bear was looked at. It goes by the
// numbers of the region's own events and by nobody's clock.

// Span is a time of transactions: those that finished in [From, To), unix ms.
type Span struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// add widens a span to a time.
func (s *Span) add(at int64) {
	if s.To == 0 {
		s.From = at
	}
	s.From, s.To = min(s.From, at), max(s.To, at+1)
}

// join widens a span by another.
func (s *Span) join(o Span) {
	if o.To > 0 {
		s.add(o.From)
		s.add(o.To - 1)
	}
}

// without gives what is left of a span: all of it where the other lies within.
func (s Span) without(o Span) Span {
	switch {
	case o.From <= s.From && o.To >= s.To:
		return Span{}
	case o.From <= s.From && o.To > s.From:
		s.From = o.To
	case o.To >= s.To && o.From < s.To:
		s.To = o.From
	}
	return s
}

// joined sorts spans and makes one of those that are no further apart than near.
func joined(list []Span, near int64) (out []Span) {
	slices.SortFunc(list, func(a, b Span) int { return cmp.Compare(a.From, b.From) })
	for _, s := range list {
		if last := len(out) - 1; last >= 0 && s.From <= out[last].To+near {
			out[last].To = max(out[last].To, s.To)
			continue
		}
		out = append(out, s)
	}
	return out
}

// sinceQuestion asks what came past heads and finished before a time (unix ms); without heads, where the chains are.
type sinceQuestion struct {
	Heads  *journal.Heads `json:"heads,omitempty"`
	Before int64          `json:"before"`
}

// SinceAnswer is what came. More: the heads are not yet at the end.
type SinceAnswer struct {
	Heads *journal.Heads `json:"heads,omitempty"`
	More  bool           `json:"more,omitempty"`
	Late  []Span         `json:"late,omitempty"`
	// Whole is from when on (unix ms) finished transactions have their bodies; 0: all have.
	Whole int64 `json:"whole,omitempty"`
	// Awaiting is the time from which the journal keeps the bodies until they are verified, or 0 if it does not wait for that.
	Awaiting int64 `json:"awaiting,omitempty"`
}

// lateNear joins what came late into few spans.
const lateNear = 10 * time.Second

func (s *Served) since(ctx context.Context, q *sinceQuestion) (out SinceAnswer, err error) {
	got, err := s.Journal.Since(ctx, s.Index, q.Heads, q.Before)
	if err != nil {
		return out, err
	}
	var late []Span
	for _, at := range got.Late {
		late = append(late, Span{at, at + 1})
	}
	awaiting, err := s.awaitingFrom(ctx, wholeMargin)
	return SinceAnswer{Heads: &got.Heads, More: got.More, Late: joined(late, lateNear.Milliseconds()), Whole: s.wholeFrom(), Awaiting: awaiting}, err
}

func (s *Served) mountSince(mux *http.ServeMux) {
	mux.HandleFunc("POST /v1/drift/since", func(w http.ResponseWriter, r *http.Request) {
		var q sinceQuestion
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<20)).Decode(&q); err != nil {
			http.Error(w, "body: "+err.Error(), http.StatusBadRequest)
			return
		}
		out, err := s.since(r.Context(), &q)
		answer(w, out, err)
	})
}

// wholeFrom is from when on finished transactions have their bodies here; 0: all have.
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
