package history

import (
	"slices"
	"time"
)

// This file matches the bank's statements with the books.

// Transfer is a line of the bank, or a posting that moves the bank account. Amount is negative if money has gone out.
type Transfer struct {
	Reference string `json:"r,omitempty"`
	Amount    int64  `json:"a"`
	Currency  string `json:"u"`
	AtMS      int64  `json:"m"`
	// Name identifies a line or posting, and Day is its statement's or business day.
	Name string `json:"-"`
	Day  string `json:"-"`
	// IsOptional marks a buyer's deposit or withdrawal, which may use another account. Only its reference matches it.
	IsOptional bool `json:"-"`
}

// matchesWithin is how far apart a line and a posting may be that only their amounts connect.
const matchesWithin = 15 * 24 * time.Hour

// MatchBank returns the lines and the postings that have no counterpart. Each one matches once.
//
// A reference and an amount match first, and then an amount alone, because a remittance carries the channel's own reference.
// Two remaining postings that cancel each other were a mistake and its undoing, or a payout that never left.
func MatchBank(lines, postings []Transfer) (unposted, unlisted []Transfer) {
	byReference := func(t Transfer) Transfer {
		return Transfer{Reference: t.Reference, Amount: t.Amount, Currency: t.Currency}
	}
	lines, postings = withoutPairs(lines, postings, byReference, func(line, _ Transfer) bool { return line.Reference != "" })
	postings = slices.DeleteFunc(postings, func(t Transfer) bool { return t.IsOptional })

	byAmount := func(t Transfer) Transfer { return Transfer{Amount: t.Amount, Currency: t.Currency} }
	lines, postings = withoutPairs(lines, postings, byAmount, func(line, posting Transfer) bool { return line.apartFrom(posting) <= matchesWithin })

	in := slices.DeleteFunc(slices.Clone(postings), func(t Transfer) bool { return t.Amount < 0 })
	out := slices.DeleteFunc(postings, func(t Transfer) bool { return t.Amount >= 0 })
	bySize := func(t Transfer) Transfer { return Transfer{Amount: max(t.Amount, -t.Amount), Currency: t.Currency} }
	in, out = withoutPairs(in, out, bySize, func(a, b Transfer) bool { return a.apartFrom(b) <= 2*matchesWithin })
	return lines, append(in, out...)
}

func (t Transfer) apartFrom(other Transfer) time.Duration {
	return (time.Duration(t.AtMS-other.AtMS) * time.Millisecond).Abs()
}

// withoutPairs pairs each of the left with the first of the right that has its key and fits.
func withoutPairs(left, right []Transfer, keyOf func(Transfer) Transfer, fits func(left, right Transfer) bool) (leftOver, rightOver []Transfer) {
	free, isPaired := map[Transfer][]int{}, map[int]bool{}
	for i, t := range right {
		free[keyOf(t)] = append(free[keyOf(t)], i)
	}
	for _, t := range left {
		candidates := free[keyOf(t)]
		n := slices.IndexFunc(candidates, func(i int) bool { return fits(t, right[i]) })
		if n < 0 {
			leftOver = append(leftOver, t)
			continue
		}
		isPaired[candidates[n]] = true
		free[keyOf(t)] = slices.Delete(candidates, n, n+1)
	}
	for i, t := range right {
		if !isPaired[i] {
			rightOver = append(rightOver, t)
		}
	}
	return leftOver, rightOver
}
