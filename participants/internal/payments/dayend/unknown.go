package dayend

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file judges the lines that belong to no payment, such as fees and unknown orders. Their adjusted cases are their history.

func isAdjusted(c recon.Finding) bool { return strings.HasPrefix(c.Outcome, adjustedPrefix) }

// postedLine is a line for which a case was adjusted.
type postedLine struct {
	recon.Finding
	amount   int64
	currency string
	// isUnknown means that it was revised without an amount, as an older release does. It then stands for any line of its key.
	isUnknown bool
}

// postedLines takes a statement's cases. An adjusted revision replaces the line that it has revised.
func postedLines(cases []recon.Finding) (posted []postedLine) {
	revisedMS := func(c recon.Finding) int64 {
		if c.Class != history.Revised {
			return 0
		}
		return c.EndedMS
	}
	for _, c := range slices.SortedStableFunc(slices.Values(cases), func(a, b recon.Finding) int { return cmp.Compare(revisedMS(a), revisedMS(b)) }) {
		switch {
		case !isAdjusted(c):
		case c.Class != history.Revised:
			amount, currency := gateway.CorrectionOf(&c)
			posted = append(posted, postedLine{Finding: c, amount: amount, currency: currency})
		case c.Ours == nil:
			if i := slices.IndexFunc(posted, func(p postedLine) bool { return p.Key == c.Key && p.Line == c.Line }); i >= 0 {
				posted[i].isUnknown = true
			}
		default:
			if i := slices.IndexFunc(posted, func(p postedLine) bool { return p.Key == c.Key && p.amount == c.Ours.Signed() }); i >= 0 {
				posted = slices.Delete(posted, i, i+1)
			}
			if c.Theirs != nil {
				posted = append(posted, postedLine{Finding: c, amount: c.Theirs.Signed(), currency: c.Theirs.Currency})
			}
		}
	}
	return posted
}

// lessAdjusted returns a statement's findings that need a case, with their ids. A line that was adjusted needs none, wherever a
// reissue has moved it. If a complete statement no longer has it, a revision has the amount that makes up for that.
func lessAdjusted(statement history.Statement, cases, findings []recon.Finding, isComplete bool) []recon.Finding {
	take := func(fits func(f recon.Finding, amount int64, currency string) bool) (taken *recon.Finding) {
		for i, f := range findings {
			if amount, currency := gateway.CorrectionOf(&f); fits(f, amount, currency) {
				findings = slices.Delete(findings, i, i+1)
				return &f
			}
		}
		return nil
	}
	changed := slices.DeleteFunc(postedLines(cases), func(p postedLine) bool {
		return take(func(f recon.Finding, amount int64, currency string) bool {
			return f.Key == p.Key && amount == p.amount && currency == p.currency && (currency != "" || f.Class == p.Class)
		}) != nil
	})
	var revisions []recon.Finding
	for _, p := range changed {
		successor := take(func(f recon.Finding, amount int64, currency string) bool {
			isSameOrder := f.Key == p.Key && f.Key != "" && f.Class != recon.Unreferenced
			isComparable := currency != "" && currency == p.currency && amount > 0 == (p.amount > 0)
			return isSameOrder && isComparable && !hasOwnCase(f, cases)
		})
		if hasChanged := isComplete || successor != nil; hasChanged && !p.isUnknown {
			revisions = append(revisions, p.revision(successor))
		}
	}
	return withIDs(statement, cases, append(findings, revisions...))
}

// hasOwnCase reports whether an earlier version of the statement had a line too, beside the adjusted ones.
func hasOwnCase(f recon.Finding, cases []recon.Finding) bool {
	return slices.ContainsFunc(cases, func(c recon.Finding) bool {
		return c.Key == f.Key && c.Class != history.Revised && !isAdjusted(c) && c.Outcome != noLongerFound && gateway.HaveSameAmounts(&c, &f)
	})
}

// revision takes the line that has replaced it, or nil.
func (p postedLine) revision(successor *recon.Finding) recon.Finding {
	f := recon.Finding{
		Kind: p.Kind, Class: history.Revised, Key: p.Key, Line: p.Line, Merchant: p.Merchant,
		Text: fmt.Sprintf("the difference of case %s has changed or is gone since it was %s; check the statement, and adjust again", p.ID, p.Outcome),
	}
	row := func(amount int64) *recon.Row {
		return &recon.Row{Key: p.Key, Amount: max(amount, -amount), Outgoing: amount < 0, Currency: p.currency, State: channelfile.Paid}
	}
	if p.currency != "" {
		f.Ours = row(p.amount)
	}
	if successor != nil {
		amount, _ := gateway.CorrectionOf(successor)
		f.Theirs, f.Raw = row(amount), successor.Raw
	}
	return f
}

// withIDs lets a line that a reissue has moved keep its open or closed case. No finding gets the id of an adjusted case, which would hide it.
func withIDs(statement history.Statement, cases, findings []recon.Finding) []recon.Finding {
	isTaken, byKey := map[string]bool{}, map[string][]recon.Finding{}
	for _, c := range cases {
		isTaken[c.ID] = isAdjusted(c)
		byKey[c.Key] = append(byKey[c.Key], c)
	}
	for i := range findings {
		f := &findings[i]
		f.Channel, f.Day, f.ID = statement.Channel, statement.Day, ""
		own := slices.IndexFunc(byKey[f.Key], func(c recon.Finding) bool {
			return !isTaken[c.ID] && c.Outcome != noLongerFound && c.Class == f.Class && f.Theirs != nil && gateway.HaveSameAmounts(&c, f)
		})
		if own >= 0 {
			f.ID = byKey[f.Key][own].ID
			isTaken[f.ID] = true
		}
	}
	for i := range findings {
		f := &findings[i]
		if f.ID != "" {
			continue
		}
		for f.ID = gateway.CaseID(f); isTaken[f.ID]; {
			f.ID = gateway.CasePrefix + store.Hash(f.Day, f.ID)
		}
		isTaken[f.ID] = true
	}
	return findings
}

// markRepeat takes the cases of the channel's statements with a finding's key.
func markRepeat(f *recon.Finding, cases []recon.Finding) {
	for _, c := range cases {
		if c.Day == f.Day || c.Class != f.Class || c.Theirs == nil || f.Theirs == nil || isWithdrawn(c, cases) {
			continue
		}
		isSameLine := c.Theirs.Signed() == f.Theirs.Signed() && f.Theirs.AtMS != 0 && c.Theirs.AtMS == f.Theirs.AtMS
		if isSameLine || f.Class == recon.Short && f.Key != "" {
			f.Class, f.Text = recon.Duplicate, fmt.Sprintf("the statement of %s already lists it, in case %s; close this case unless the channel has moved the money again", c.Day, c.ID)
			return
		}
	}
}

// isWithdrawn reports whether a reissue has dropped a case's line.
func isWithdrawn(c recon.Finding, cases []recon.Finding) bool {
	return c.Outcome == noLongerFound || slices.ContainsFunc(cases, func(other recon.Finding) bool {
		return other.Day == c.Day && other.Class == history.Revised && other.Theirs == nil && other.Outcome != noLongerFound
	})
}
