package messages

import (
	"cmp"
	"slices"
)

// Span is a time of transactions: those that finished in [From, To), unix ms.
type Span struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// Add widens a span to a time.
func (s *Span) Add(at int64) {
	if s.To == 0 {
		s.From = at
	}
	s.From, s.To = min(s.From, at), max(s.To, at+1)
}

// Join widens a span by another.
func (s *Span) Join(o Span) {
	if o.To > 0 {
		s.Add(o.From)
		s.Add(o.To - 1)
	}
}

// Without gives what is left of a span: all of it where the other lies within.
func (s Span) Without(o Span) Span {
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

// Joined sorts spans and makes one of those that are no further apart than near.
func Joined(list []Span, near int64) (out []Span) {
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
