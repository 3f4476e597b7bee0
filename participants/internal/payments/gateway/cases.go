package gateway

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file turns a payment's differences into day end's cases, and finds the difference behind a case.

// CasePrefix starts the id of each of this service's cases.
const CasePrefix = "pay-"

// CaseID is the same whenever a day is compared. It is part of the stored format.
func CaseID(f *dayend.Finding) string {
	line := f.Line
	if slices.Contains([]dayend.Class{dayend.Short, dayend.StateDiffers, dayend.LostAnswer, dayend.AmountDiffers}, f.Class) {
		line = min(line, 0) // An order has one of these at most.
	}
	return CasePrefix + store.Hash(f.Day, string(store.Encode([]any{f.Channel, f.Class, f.Key, line})))
}

// caseIDOf uses no line number, because a reissued statement may move its lines.
func caseIDOf(d history.Difference) string {
	class := d.Class
	if d.Class == history.Revised && !history.IsAboutRow(d.Purpose().Class) { // Its order may have a revised sale too.
		class += d.Purpose().Class
	}
	return CaseID(&dayend.Finding{Channel: d.Channel, Day: d.Day, Class: class, Key: d.Key, Line: -int64(d.Ordinal)})
}

// OpenCases returns the cases that the payment needs now.
func (p *Payment) OpenCases() (all []dayend.Finding) {
	for _, d := range p.verdict().Open {
		f := dayend.Finding{
			ID: caseIDOf(d), Channel: d.Channel, Kind: channelfile.Business, Day: d.Day, Class: d.Class, Status: dayend.StatusOpen, Key: d.Key,
			Text: p.describe(d), Merchant: cmp.Or(p.Claimant, p.Merchant), OrderNo: p.Request.OrderNo,
		}
		if !d.IsNet && p.history.HasEarlierCopy(d.Theirs) {
			f.Class, f.Text = dayend.Duplicate, "an earlier statement has the same line, with the same time; close this case unless the channel has moved the money again"
		}
		if !d.IsEstimate {
			f.Correction = d.Amount
		}
		if r := d.Ours; r != nil {
			f.Ours = caseRow(d.Key, r.Amount, p.Request.Currency, r.State, r.AtMS)
		}
		if l := d.Theirs; l != nil {
			f.Theirs = caseRow(d.Key, l.Amount, l.Currency, channelfile.Paid, l.AtMS)
		}
		all = append(all, f)
	}
	return all
}

func caseRow(key string, signed int64, currency string, state channelfile.State, atMS int64) *dayend.Row {
	return &dayend.Row{Key: key, Amount: max(signed, -signed), Outgoing: signed < 0, Currency: currency, State: state, AtMS: atMS}
}

func (p *Payment) describe(d history.Difference) string {
	money := func(amount int64) string { return channelfile.Money(amount, p.Request.Currency) }
	theirs := cmp.Or(d.Theirs, &history.Line{})
	listed := channelfile.Money(theirs.Amount, theirs.Currency)
	row := p.RowOf(&dayend.Finding{Channel: d.Channel, Key: d.Key})
	switch {
	case d.IsNet:
		return fmt.Sprintf("the statements' disputes and the payment's adjustments differ by %s; check both, and adjust the rest", money(d.Amount))
	case d.Class == history.Revised:
		return fmt.Sprintf("the difference has changed or is gone since it was adjusted, and %s remains; check the statements, and adjust again", money(d.Amount))
	case d.Class == dayend.Long:
		return "paid in our records but in no statement so far; a later statement that lists it ends this case"
	case d.Class == dayend.AmountDiffers:
		return fmt.Sprintf("ours %s, theirs %s", money(d.Ours.Amount), listed)
	case d.Class == dayend.LostAnswer:
		return "paid in the statement but undecided in our records"
	case d.Class == dayend.StateDiffers && p.adjustmentOf(cmp.Or(row.Refund, row.order)) != nil:
		return "reversed in our records but paid in the statement; adjust it if the channel has moved the money"
	case d.Class == dayend.StateDiffers:
		return "refused in our records but paid in the statement"
	case d.Class == dayend.Duplicate:
		return "this or another statement already lists it; ask the channel whether it has moved " + listed + " again"
	case d.Class == dayend.Short:
		return "paid in the statement but missing from our records"
	case d.Class == dayend.TakenBack:
		return "the statement lists it as paid and later as failed; ask the channel who has the money"
	case d.Class == dayend.Dispute && d.Amount < 0 && theirs.Amount > 0:
		return "the statement lists a dispute as a credit of " + listed + ", although no line has taken that much; if it is a chargeback, adjust it by a negative amount"
	case d.Class == dayend.Dispute:
		return "the statement lists a dispute or chargeback: " + listed
	}
	return "the statement lists money that is no sale or refund of ours: " + listed
}

// differenceOf returns the open or closed difference behind a case.
func (p *Payment) differenceOf(f *dayend.Finding) (_ history.Difference, exists bool) {
	v := p.verdict()
	for _, d := range slices.Concat(v.Open, v.Closed) {
		if caseIDOf(d) == f.ID {
			return d, true
		}
	}
	return history.Difference{}, false
}

// PlaceOf returns what a case is about.
func PlaceOf(f *dayend.Finding) history.Place {
	return history.Place{Statement: history.Statement{Channel: f.Channel, Day: f.Day}, Key: f.Key}
}

// UnjudgedPurpose returns that of an adjustment for a case that the payment's history did not show.
func UnjudgedPurpose(f *dayend.Finding) history.Purpose {
	purpose := history.Purpose{Place: PlaceOf(f), Class: f.Class, IsUnjudged: true}
	if StandsAlone(f) {
		purpose.Class = dayend.Fee // No history has those lines.
	}
	return purpose
}

const outdatedCase = "a statement or a posting has ended this difference since the case was opened; see GET /day-end/cases"

// isOutdated reports whether the history has a case's statement, and no longer shows its difference.
func (p *Payment) isOutdated(f *dayend.Finding) bool {
	_, exists := p.differenceOf(f)
	return !exists && p.Judges(f)
}

// Judges reports whether the payment's history decides a case. That includes each revised case with a Correction.
func (p *Payment) Judges(f *dayend.Finding) bool {
	return !StandsAlone(f) && (p.history.Covers(PlaceOf(f), f.Class) || f.Class == history.Revised && f.Correction != 0)
}

// StandsAlone reports whether no history has a finding, although it has others of that class.
// That is a line that has failed afterwards and for which nothing is posted, or the revision of a line such as a fee.
func StandsAlone(f *dayend.Finding) bool {
	isPosted := f.Ours != nil && f.Ours.State == channelfile.Paid
	return f.Class == dayend.TakenBack && !isPosted || f.Class == history.Revised && isPosted
}

// CloseCase records that an operator accepts a case's difference. It reports false if that difference has changed.
func (p *Payment) CloseCase(f *dayend.Finding) (isCurrent bool) {
	for _, current := range p.OpenCases() {
		if current.ID != f.ID {
			continue
		}
		if !HaveSameAmounts(&current, f) {
			return false
		}
		d, _ := p.differenceOf(f)
		p.history.Closed = append(p.history.Closed, d.Fingerprint())
	}
	return true
}

// HaveSameAmounts reports whether two versions of a case show the same difference.
func HaveSameAmounts(a, b *dayend.Finding) bool {
	listed := func(f *dayend.Finding) int64 { return cmp.Or(f.Theirs, &dayend.Row{}).Amount }
	first, _ := CorrectionOf(a)
	second, _ := CorrectionOf(b)
	return cmp.Or(a.Correction, first) == cmp.Or(b.Correction, second) && listed(a) == listed(b)
}

// CorrectionOf returns the amount that makes the books agree with a case's two rows. The currency is empty if they do not say.
func CorrectionOf(f *dayend.Finding) (amount int64, currency string) {
	theirs, ours := f.Theirs, f.Ours
	switch f.Class {
	case dayend.BadLine, dayend.Uncompared:
		return 0, ""
	case dayend.Duplicate: // Another line has matched our row.
		ours = nil
	case dayend.TakenBack: // The line has moved no money.
		theirs = nil
	default:
	}
	for sign, row := range map[int64]*dayend.Row{1: theirs, -1: ours} {
		if row == nil {
			continue
		}
		if row.State == channelfile.Open || cmp.Or(currency, row.Currency) != row.Currency {
			return 0, ""
		}
		if row.State != channelfile.Failed {
			amount += sign * row.Signed()
		}
		currency = row.Currency
	}
	return amount, currency
}

// CheckCorrection refuses an adjustment that differs from the case's CorrectionOf.
func CheckCorrection(f *dayend.Finding, amount int64, currency string) error {
	want, wantCurrency := CorrectionOf(f)
	switch {
	case wantCurrency == "":
		return nil
	case cmp.Or(currency, wantCurrency) != wantCurrency:
		return problem.Refused("case_amount", "amount", "the case's difference is in %s; to post another currency, omit case and then close it", wantCurrency)
	}
	return wrongAmount(amount, want, wantCurrency)
}

// wrongAmount returns nil if an adjustment has its case's amount.
func wrongAmount(amount, want int64, currency string) error {
	if amount == want {
		return nil
	}
	return problem.Refused("case_amount", "amount", "the case's difference is %d minor units of %s; to post another amount, omit case and then close it", want, currency)
}
