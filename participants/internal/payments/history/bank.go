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
	// Case is the id of the case that it gets without a counterpart. Ends is that of the case for which it was posted.
	Case, Ends string `json:"-"`
	// Posted is the amount of the posting that has a line's reference and another amount. Amount is then the difference.
	Posted int64 `json:"-"`
	// Party is the merchant, buyer, channel or account on a posting's other side.
	Party string `json:"-"`
	// IsOptional marks a buyer's deposit or withdrawal, which may use another account. Only its reference matches it.
	IsOptional bool `json:"-"`
}

const (
	day = 24 * time.Hour
	// matchesWithin is how far apart a line and a posting may be that only their amounts connect.
	matchesWithin = 15 * day
)

// MatchBank returns the lines and the postings that have no counterpart. Each one matches once.
//
// A posting for a case matches that case's line, so the case cannot open again and be posted twice. Next, a reference and an amount
// match. Then an amount alone does, because a remittance carries the channel's own reference.
func MatchBank(lines, postings []Transfer) (unposted, unlisted []Transfer) {
	type direction struct {
		reference  string
		isIncoming bool
	}
	isOurs, parties := map[direction]bool{}, map[string]string{}
	for _, p := range postings {
		if isOwnReference := p.Reference != "" && p.Ends == ""; isOwnReference { // A posting for a case has its line's reference.
			isOurs[direction{p.Reference, p.Amount > 0}] = true
			parties[p.Reference] = p.Party
		}
	}
	byAmount := func(t Transfer) Transfer { return Transfer{Amount: t.Amount, Currency: t.Currency} }
	postings, lines = withoutPairs(postings, lines, byAmount, Transfer.ends)

	byReference := func(t Transfer) Transfer {
		return Transfer{Reference: t.Reference, Amount: t.Amount, Currency: t.Currency}
	}
	lines, postings = withoutPairs(lines, postings, byReference, func(line, _ Transfer) bool { return line.Reference != "" })
	stands := map[Transfer]bool{}
	for _, p := range withoutUndone(slices.Clone(postings)) {
		stands[p] = true
	}
	for _, p := range postings {
		if !stands[p] {
			delete(isOurs, direction{p.Reference, p.Amount > 0})
		}
	}
	lines, postings = lessOtherAmounts(lines, postings, stands)
	postings, lines = withoutPairs(postings, lines, byAmount, Transfer.ends)
	optional := slices.DeleteFunc(slices.Clone(postings), func(t Transfer) bool { return !t.IsOptional })
	postings = slices.DeleteFunc(postings, func(t Transfer) bool { return t.IsOptional })

	for apart := day; apart <= matchesWithin; apart += day { // The nearest first, so that a regular amount keeps its own line.
		lines, postings = withoutPairs(lines, postings, byAmount, func(line, posting Transfer) bool {
			namesAnother := isOurs[direction{line.Reference, line.Amount > 0}] // Such as a payout that the bank has sent twice.
			party, isNamed := parties[line.Reference]                          // Such as a payout that has come back.
			return !namesAnother && (!isNamed || party == posting.Party) && line.apartFrom(posting) <= apart
		})
	}
	return lines, append(withoutUndone(postings), optional...)
}

// lessOtherAmounts subtracts each posting that stands from a line with its reference and direction, so that only the difference is posted.
func lessOtherAmounts(lines, postings []Transfer, stands map[Transfer]bool) (_, _ []Transfer) {
	byReference := map[string][]int{}
	for i, l := range lines {
		byReference[l.Reference] = append(byReference[l.Reference], i)
	}
	return lines, slices.DeleteFunc(postings, func(p Transfer) bool {
		for _, i := range byReference[p.Reference] {
			l := &lines[i]
			isItsLine := p.Reference != "" && l.Currency == p.Currency && l.Amount > 0 == (p.Amount > 0) && l.Posted == 0
			if isItsLine && p.Ends == "" && stands[p] {
				l.Amount, l.Posted = l.Amount-p.Amount, p.Amount
				return true
			}
		}
		return false
	})
}

// withoutUndone drops two postings that cancel each other. They were a mistake and its undoing, or a payout that never left.
func withoutUndone(postings []Transfer) []Transfer {
	in := slices.DeleteFunc(slices.Clone(postings), func(t Transfer) bool { return t.Amount < 0 })
	out := slices.DeleteFunc(postings, func(t Transfer) bool { return t.Amount >= 0 })
	bySize := func(t Transfer) Transfer { return Transfer{Amount: max(t.Amount, -t.Amount), Currency: t.Currency} }
	in, out = withoutPairs(in, out, bySize, func(a, b Transfer) bool { return a.ends(b) || b.ends(a) })
	in, out = withoutPairs(in, out, bySize, func(a, b Transfer) bool { return a.Party == b.Party && a.apartFrom(b) <= 2*matchesWithin })
	return append(in, out...)
}

func (t Transfer) ends(other Transfer) bool { return t.Ends != "" && t.Ends == other.Case }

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
