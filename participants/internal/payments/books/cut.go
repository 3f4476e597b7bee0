package books

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// This file decides which settlement has paid an entry. It does no I/O, and no payout depends on it.
//
// A settlement closes the entries of its days that were in the book when it was read. It records the number of batches then, which
// decides that for balance payments. An early settlement leaves out today's channel postings that are in no batch, so the number
// decides those too. Any other channel posting of its days normally precedes it by minutes.
//
// Older releases recorded neither days nor batches. Their entries are assigned by time, and checked against the statement's lines.

// A settlement's account has these counters beside counterBatches. An older release that rewrites the document keeps them.
const (
	counterHasCut     = "cut"
	counterBookedOnly = "booked_only"
)

// cut is the end of a settlement. The zero cut closes nothing.
type cut struct {
	cycle               string
	atMS, batches       int64
	counted, bookedOnly bool
}

func cutOf(st *Settlement, a store.Account) cut {
	return cut{st.Cycle, st.Created.UnixMilli(), a.Counters[counterBatches], a.Counters[counterHasCut] > 0, a.Counters[counterBookedOnly] > 0}
}

// candidate is an entry with its batch. That is 0 if there is none, or if no cut needs it.
type candidate struct {
	accounting.Entry
	batch int64
}

// guess is an answer that may be wrong unless it is sure.
type guess struct{ yes, sure bool }

func (g guess) not() guess { return guess{!g.yes, g.sure} }

func (g guess) and(other guess) guess {
	return guess{g.yes && other.yes, g.sure && (other.sure || !g.yes) || other.sure && !other.yes}
}

// commitMarginMS is how far the times of a posting and a settlement may misstate their order.
const commitMarginMS = int64(store.RequestTimeout / time.Millisecond)

func (c cut) needsBatch(e accounting.Entry) bool {
	return c.bookedOnly && e.Tracked && e.Day == c.cycle
}

// closes reports whether the settlement or an earlier one has paid an entry.
func (c cut) closes(e candidate, zone *settings.Settings) guess {
	if c.cycle == "" {
		return guess{sure: true}
	}
	ofItsDays := guess{e.Day <= c.cycle, true}
	if e.Day == "" {
		ofItsDays.yes = zone.Day(time.UnixMilli(e.DayMS)) <= c.cycle
		ofItsDays.sure = ofItsDays.yes == (zone.Day(time.UnixMilli(e.OtherDayMS)) <= c.cycle)
	}
	inTheBook := guess{e.PostedMS <= c.atMS, e.LatestMS+commitMarginMS < c.atMS || e.PostedMS-commitMarginMS > c.atMS}
	if c.counted && e.Batched || c.needsBatch(e.Entry) {
		inTheBook = guess{e.batch > 0 && e.batch <= c.batches, true}
	}
	return ofItsDays.and(inTheBook)
}

const (
	// maxDoubtful bounds the entries that wait for the end of a selection. Further ones are taken as guessed.
	maxDoubtful = 10_000
	// maxFlipped is how many of a line's doubtful entries are tried in every combination.
	maxFlipped = 16
)

// selection finds a settlement's entries among candidates.
type selection struct {
	own, previous cut
	zone          *settings.Settings
	// missing has the statement's lines less the selected entries, by their Empty.
	missing  map[accounting.Line]accounting.Line
	doubtful []doubtful
}

type doubtful struct {
	accounting.Entry
	selected bool
	// marginMS is its distance from the nearest cut or midnight.
	marginMS int64
}

func newSelection(st *Settlement, own, previous cut, zone *settings.Settings) *selection {
	s := &selection{own: own, previous: previous, zone: zone, missing: map[accounting.Line]accounting.Line{}}
	for _, l := range st.Lines {
		s.missing[l.Empty()] = l
	}
	return s
}

// offer reports whether an entry is selected now. A doubtful one may still be selected by finish.
func (s *selection) offer(e candidate) bool {
	in, key := s.own.closes(e, s.zone).and(s.previous.closes(e, s.zone).not()), e.Line.Empty()
	if in.yes {
		s.missing[key] = cmp.Or(s.missing[key], key).Plus(e.Line, -1)
	}
	if in.sure || len(s.doubtful) >= maxDoubtful {
		return in.yes
	}
	year, month, day := time.UnixMilli(e.PostedMS).In(s.zone.Location()).Date()
	margin := int64(math.MaxInt64)
	for _, ms := range []int64{s.own.atMS, s.previous.atMS, time.Date(year, month, day+1, 0, 0, 0, 0, s.zone.Location()).UnixMilli()} {
		margin = min(margin, max(ms-e.PostedMS, e.PostedMS-ms))
	}
	s.doubtful = append(s.doubtful, doubtful{e.Entry, in.yes, margin})
	return false
}

// typeDifference is the type of the entry that has what no other explains.
const typeDifference = "difference"

// finish returns the selected doubtful entries, and a difference for each line that still does not add up.
func (s *selection) finish() (rest []accounting.Entry) {
	slices.SortFunc(s.doubtful, func(a, b doubtful) int { return cmp.Or(cmp.Compare(a.marginMS, b.marginMS), cmp.Compare(a.ID, b.ID)) })
	var differences []accounting.Entry
	for key, missing := range s.missing {
		if missing != key && !s.correct(missing) {
			differences = append(differences, accounting.Entry{Type: typeDifference, Line: missing})
		}
	}
	for _, d := range s.doubtful {
		if d.selected {
			rest = append(rest, d.Entry)
		}
	}
	slices.SortFunc(differences, func(a, b accounting.Entry) int {
		return cmp.Or(cmp.Compare(a.Line.Channel, b.Line.Channel), cmp.Compare(a.Line.Currency, b.Line.Currency), cmp.Compare(a.Line.SettlementCurrency, b.Line.SettlementCurrency))
	})
	return append(rest, differences...)
}

// correct reverses the guesses that make a line add up. It prefers the closest, so that both settlements at a cut choose the same.
func (s *selection) correct(missing accounting.Line) bool {
	var closest []*doubtful
	for i := range s.doubtful {
		if d := &s.doubtful[i]; d.Line.Empty() == missing.Empty() && len(closest) < maxFlipped {
			closest = append(closest, d)
		}
	}
	for flipped := 1; flipped < 1<<len(closest); flipped++ {
		left := missing
		for i, d := range closest {
			if flipped&(1<<i) != 0 && d.selected {
				left = left.Plus(d.Line, 1)
			} else if flipped&(1<<i) != 0 {
				left = left.Plus(d.Line, -1)
			}
		}
		if left == missing.Empty() {
			for i, d := range closest {
				d.selected = d.selected != (flipped&(1<<i) != 0)
			}
			return true
		}
	}
	return false
}
