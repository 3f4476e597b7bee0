package history

import (
	"maps"
	"slices"

	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// Payment is everything that Judge needs. Amounts are in minor units of Currency.
type Payment struct {
	Amount   int64
	Currency string
	// Rows include the effect of the actions book and reverse.
	Rows        []Row
	Adjustments []Adjustment
	Record
}

// Adjustment is an operator's change to what the channel has collected.
type Adjustment struct {
	ID     string
	Amount int64
}

// Verdict is the result of Judge.
type Verdict struct {
	// Open are the differences that need a case. Closed are those that an operator has accepted without a posting.
	Open, Closed []Difference
	// Unconfirmed is what the open differences would take from the payment. It is not payable.
	Unconfirmed int64
	// Disputed is the part of that which the payer may already have. It is not refundable.
	// The rest is a sale without a line, which is usually listed a day later.
	Disputed int64
	// IsUnlisted means that a statement should have listed the sale, and none has. It stays true after an adjustment.
	IsUnlisted bool
	// TakenBack is the sum of the chargebacks and other debits that a credit may return.
	TakenBack int64
	// Assigned has the adjustments without a case that have cancelled an equal difference, by id. The caller stores these purposes,
	// so that such an adjustment is questioned if its difference disappears.
	Assigned map[string]Purpose
}

// Judge compares the books with the statements.
//
// Each line counts once, and so does each adjustment. An adjustment for a case cancels a difference only within that case's subject.
// One without a case cancels an equal difference, or else is set against the disputes. It may also precede its line.
// Posting every open difference therefore makes the books agree with the statements, however often those are compared.
func Judge(p Payment) (v Verdict) {
	differences := p.differences()
	v.IsUnlisted = slices.ContainsFunc(differences, Difference.isUnlistedSale)
	var forCases []adjusted
	var withoutCase []Adjustment
	var unrecorded int64
	for _, a := range p.Adjustments {
		purpose, isKnown := p.Purposes[a.ID]
		if !IsAboutRow(purpose.Class) {
			v.TakenBack -= a.Amount
		}
		switch {
		case !isKnown, purpose.IsUnjudged && !p.Covers(purpose.Place, purpose.Class): // Its line is not recorded either.
			unrecorded += a.Amount
		case purpose.Class == "":
			withoutCase = append(withoutCase, a)
		default:
			forCases = append(forCases, adjusted{purpose, a.Amount})
		}
	}
	doubtWonDisputes(differences, unrecorded)
	left, unlisted := v.assign(lessAssigned(differences, forCases), withoutCase)
	maps.DeleteFunc(v.Assigned, func(id string, assigned Purpose) bool { // Its own line may still come, also after a late sale's.
		return p.Purposes[id].IsChargeback && IsAboutRow(assigned.Class)
	})
	for _, d := range withoutOffsetting(withNetDispute(left, differences, unlisted)) {
		if slices.Contains(p.Closed, d.Fingerprint()) {
			v.Closed = append(v.Closed, d)
			continue
		}
		v.Open = append(v.Open, d)
		v.Unconfirmed += max(0, -d.Amount)
		if !d.isUnlistedSale() {
			v.Disputed += max(0, -d.Amount)
		}
	}
	return v
}

// doubtWonDisputes takes the disputes' credits for debits if they exceed all that was taken. Such a statement probably has no signs.
// unrecorded is the sum of the adjustments whose lines no history has.
func doubtWonDisputes(differences []Difference, unrecorded int64) {
	disputes := slices.DeleteFunc(slices.Clone(differences), func(d Difference) bool { return !isDispute(d) })
	if sumOf(disputes)+min(0, unrecorded) <= 0 {
		return
	}
	for i, d := range differences {
		if isDispute(d) && d.Amount > 0 {
			differences[i].Amount, differences[i].IsEstimate = -d.Amount, true
		}
	}
}

// adjusted is an adjustment for a case.
type adjusted struct {
	Purpose
	amount int64
}

// lessAssigned returns what remains of the differences after the adjustments for cases.
func lessAssigned(differences []Difference, adjustments []adjusted) (left []Difference) {
	var subjects []subject
	byDifference, byAdjustment := map[subject][]Difference{}, map[subject][]adjusted{}
	for _, d := range differences {
		s := d.Purpose().subject()
		subjects, byDifference[s] = appendNew(subjects, s), append(byDifference[s], d)
	}
	for _, a := range adjustments {
		s := a.subject()
		subjects, byAdjustment[s] = appendNew(subjects, s), append(byAdjustment[s], a)
	}
	for _, s := range subjects {
		left = append(left, remainderOf(byDifference[s], byAdjustment[s])...)
	}
	return left
}

func appendNew(subjects []subject, s subject) []subject {
	if slices.Contains(subjects, s) {
		return subjects
	}
	return append(subjects, s)
}

// remainderOf takes one subject's differences and adjustments. If an adjustment no longer fits, one Revised difference has the balance.
func remainderOf(differences []Difference, adjustments []adjusted) []Difference {
	var unfitting int64
	var last Purpose
	for _, a := range adjustments {
		i := slices.IndexFunc(differences, func(d Difference) bool { return d.Purpose() == a.Purpose && (d.IsEstimate || d.Amount == a.amount) })
		if i < 0 {
			i = slices.IndexFunc(differences, func(d Difference) bool { return d.Amount == a.amount })
		}
		if i >= 0 {
			differences = slices.Delete(differences, i, i+1)
			continue
		}
		unfitting += a.amount
		last = a.Purpose
	}
	switch balance := sumOf(differences) - unfitting; {
	case unfitting == 0:
		return differences
	case balance == 0:
		return nil
	default:
		return []Difference{{Place: last.Place, Class: Revised, Amount: balance, cause: last.Class}}
	}
}

func sumOf(differences []Difference) (total int64) {
	for _, d := range differences {
		total += d.Amount
	}
	return total
}

func isDispute(d Difference) bool { return d.Purpose().Class == recon.Dispute && !d.IsEstimate }

// assign returns what remains of the differences after the adjustments without a case, and the sum of those that cancel none.
func (v *Verdict) assign(differences []Difference, adjustments []Adjustment) (_ []Difference, unlisted int64) {
	v.Assigned = map[string]Purpose{}
	for _, a := range adjustments {
		i := slices.IndexFunc(differences, func(d Difference) bool { return d.Amount == a.Amount && isDispute(d) })
		if i < 0 {
			i = slices.IndexFunc(differences, func(d Difference) bool { return d.Amount == a.Amount && !d.IsEstimate })
		}
		if i < 0 {
			unlisted += a.Amount
			continue
		}
		v.Assigned[a.ID] = differences[i].Purpose()
		differences = slices.Delete(differences, i, i+1)
	}
	return differences, unlisted
}

// withNetDispute sets the unlisted adjustments against the disputes that are left. It needs a dispute among all of the payment's
// differences, even an adjusted one. Before any is listed, those adjustments may only have come first.
func withNetDispute(left, all []Difference, unlisted int64) []Difference {
	candidates := slices.Concat(left, all)
	first := slices.IndexFunc(candidates, isDispute)
	if first < 0 || unlisted == 0 {
		return left
	}
	net := candidates[first]
	net.IsNet = true
	others := slices.DeleteFunc(slices.Clone(left), isDispute)
	if net.Amount = sumOf(left) - sumOf(others) - unlisted; net.Amount == 0 {
		return others
	}
	return append(others, net)
}

// withoutOffsetting drops a subject whose differences add up to zero, such as a dispute that was won before anything was posted.
func withoutOffsetting(differences []Difference) []Difference {
	sums := map[subject]int64{}
	for _, d := range differences {
		sums[d.Purpose().subject()] += d.Amount
	}
	return slices.DeleteFunc(differences, func(d Difference) bool { return sums[d.Purpose().subject()] == 0 && !d.IsEstimate })
}
