package schedule

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/region/reconcile/internal/messages"
)

// This file stores what recheck.go remembers with the checkpoint. Otherwise a new scanner would take rows that were altered
// just before it started for the ones that had been verified.

// storedSeconds is the length of the periods whose sums are stored as one.
const storedSeconds = 30

// Baseline describes the recent postings as they were when they were verified.
type Baseline struct {
	// At is when it was stored, in Unix milliseconds.
	At int64 `json:"at"`
	// Sums is by REGION/PARTICIPANT.
	Sums map[string]StoredSums `json:"sums,omitempty"`
	// Slow covers the lives of the verified transactions that may have finished long after a posting.
	Slow []messages.Span `json:"slow,omitempty"`
}

// StoredSums has one sum for each period of storedSeconds, from one Unix second to another. The last period may be shorter.
type StoredSums struct {
	From int64   `json:"from"`
	To   int64   `json:"to"`
	Sums []int64 `json:"sums"`
}

// sumOf adds the sums of some seconds. It may overflow, because it is only compared.
func (p *postingSums) sumOf(from, to int64) (sum int64) {
	for second := from; second < to; second++ {
		sum += p.sums[second]
	}
	return sum
}

func (p *postingSums) stored() StoredSums {
	s := StoredSums{From: p.from, To: p.to}
	for from := p.from; from < p.to; from += storedSeconds {
		s.Sums = append(s.Sums, p.sumOf(from, min(from+storedSeconds, p.to)))
	}
	return s
}

// distrust spoils the sums that were just taken, from the second newFrom on, wherever an earlier scanner had other ones.
// The next recheck then finds a difference, and compares those transactions again.
func (p *postingSums) distrust(earlier StoredSums, newFrom int64) {
	for i, sum := range earlier.Sums {
		from := earlier.From + int64(i)*storedSeconds
		to := min(from+storedSeconds, earlier.To)
		if isKnown := from >= p.from && to <= p.to; !isKnown || to <= newFrom || p.sumOf(from, to) == sum {
			continue
		}
		for second := from; second < to; second++ {
			p.sums[second]++
		}
	}
}

// baseline returns what the next checkpoint stores. It keeps an earlier scanner's sums until their database has answered.
func (w *Scheduler) baseline() *Baseline {
	if w.Memory == nil {
		return nil
	}
	b := &Baseline{At: time.Now().UnixMilli(), Sums: map[string]StoredSums{}, Slow: slices.Clone(w.Memory.slow)}
	for at, p := range w.Memory.places {
		if earlier := w.at.Baseline.sumsOf(at); earlier.To > p.to {
			b.Sums[at.Key()] = earlier
		} else if p.from < p.to {
			b.Sums[at.Key()] = p.stored()
		}
	}
	return b
}

func (b *Baseline) sumsOf(at messages.Place) StoredSums {
	if b == nil {
		return StoredSums{}
	}
	return b.Sums[at.Key()]
}

// withNewerBaseline returns the checkpoint whose Baseline was stored last.
func withNewerBaseline(a, b *Checkpoint) *Checkpoint {
	if a.Baseline == nil || b.Baseline != nil && b.Baseline.At > a.Baseline.At {
		return b
	}
	return a
}

// uncomparedChanges returns the newest dueMax spans of Changed that a window or a repeated comparison has yet to cover.
func (c *Checkpoint) uncomparedChanges() []messages.Span {
	left := slices.DeleteFunc(messages.Joined(slices.Clone(c.Changed), 0), func(s messages.Span) bool {
		isDue := slices.ContainsFunc(c.Again, func(d Due) bool { return d.From < s.To && s.From < d.To })
		return s.To <= c.To && !isDue
	})
	return left[max(0, len(left)-dueMax):]
}

// noteSlow remembers the lives of slow transactions while their postings are rechecked. It ignores empty spans.
func (m *Memory) noteSlow(lives ...messages.Span) {
	oldest := time.Now().Add(-recheckSpan).UnixMilli()
	m.slow = slices.DeleteFunc(slices.Concat(m.slow, lives), func(s messages.Span) bool { return s.To < oldest })
	slices.SortFunc(m.slow, func(a, b messages.Span) int { return cmp.Or(cmp.Compare(a.To, b.To), cmp.Compare(a.From, b.From)) })
	m.slow = slices.Compact(m.slow)
}

// lastFinish returns a time in Unix milliseconds before which every verified transaction with a posting in a second has finished.
func lastFinish(second time.Time, slow []messages.Span) int64 {
	last := second.Add(messages.FinishTime).UnixMilli()
	for _, life := range slow {
		if life.From < second.Add(usualLag).UnixMilli() {
			last = max(last, life.To)
		}
	}
	return last
}
