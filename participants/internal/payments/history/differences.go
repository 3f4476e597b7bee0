package history

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file compares a payment's orders and refunds with its lines. It ignores the adjustments.

// Revised is the class of a difference that has changed or gone since it was adjusted.
const Revised recon.Class = "revised"

var (
	// rowClasses are the classes of differences about a sale or refund itself. lineClasses are those of other money under its number.
	rowClasses  = []recon.Class{recon.Long, recon.Short, recon.AmountDiffers, recon.StateDiffers, recon.LostAnswer, recon.Duplicate, Revised}
	lineClasses = []recon.Class{recon.Dispute, recon.Adjustment, recon.Unreferenced, recon.TakenBack}
)

// IsAboutRow reports whether the differences of a class are about a sale or refund itself.
func IsAboutRow(class recon.Class) bool { return slices.Contains(rowClasses, class) }

// IsJudged reports whether Judge finds the differences of a class. The others need only a single statement.
func IsJudged(class recon.Class) bool {
	return IsAboutRow(class) || slices.Contains(lineClasses, class)
}

// lineClassOf returns the Class of the lines behind a difference.
func lineClassOf(class recon.Class) recon.Class {
	if IsAboutRow(class) {
		return ""
	}
	return class
}

// Row is an order or refund as its channel should list it.
type Row struct {
	Channel, Key string
	// Amount is negative for a refund.
	Amount int64
	State  channelfile.State
	AtMS   int64
}

// Difference is money on which the books and the statements disagree.
type Difference struct {
	Place
	Class recon.Class
	// Ordinal counts the earlier differences of its class at its place.
	Ordinal int
	// Amount is the adjustment that would end it.
	Amount int64
	// IsEstimate means that the line has another currency than the payment, or a doubtful sign. Only an operator can then find the amount.
	IsEstimate bool
	// IsNet means that Amount is all of the disputes less the adjustments without a case. What is posted for it is one more of those.
	IsNet  bool
	Ours   *Row
	Theirs *Line

	// cause is the class of what a Revised difference was before.
	cause recon.Class
}

// Fingerprint changes with the amounts, so that closing one difference does not close a larger one.
func (d Difference) Fingerprint() string {
	return fmt.Sprint(d.Channel, " ", d.Day, " ", d.Key, " ", d.Class, " ", d.Ordinal, " ", d.Amount, " ", cmp.Or(d.Theirs, &Line{}).Amount)
}

// Purpose returns that of an adjustment for the difference.
func (d Difference) Purpose() Purpose {
	if d.IsNet {
		return Purpose{}
	}
	return Purpose{Place: d.Place, Class: cmp.Or(d.cause, d.Class), Ordinal: d.Ordinal}
}

func (d Difference) isUnlistedSale() bool { return d.Class == recon.Long && d.Amount < 0 }

// subject is what differences and adjustments are netted within.
type subject struct {
	channel, key string
	lineClass    recon.Class
}

func (p Purpose) subject() subject { return subject{p.Channel, p.Key, lineClassOf(p.Class)} }

func (l Line) subject() subject { return subject{l.Channel, l.Key, l.Class} }

// differences returns them in the order of the statements.
func (p *Payment) differences() (all []Difference) {
	lines := slices.SortedFunc(slices.Values(p.Lines), func(a, b Line) int {
		return cmp.Or(cmp.Compare(a.Day, b.Day), cmp.Compare(a.AtMS, b.AtMS), cmp.Compare(a.Amount, b.Amount))
	})
	for _, row := range p.Rows {
		own := p.ownLine(row, lines)
		if own < 0 {
			all = append(all, p.withoutLine(row)...)
			continue
		}
		all = append(all, p.withLine(row, lines[own])...)
		lines = slices.Delete(lines, own, own+1)
	}
	for _, l := range lines {
		d := p.forLine(l, l.Class)
		switch row := slices.IndexFunc(p.Rows, func(r Row) bool { return r.isListedBy(l) }); {
		case row >= 0:
			d.Class, d.Ours = recon.Duplicate, &p.Rows[row]
		case l.Class == "":
			d.Class = recon.Short
		case l.Class == recon.TakenBack:
			d.Ours = &Row{Channel: l.Channel, Key: l.Key, Amount: -l.Amount, State: channelfile.Paid, AtMS: l.AtMS}
		}
		for _, earlier := range all {
			if earlier.Place == d.Place && earlier.Class == d.Class {
				d.Ordinal++
			}
		}
		all = append(all, d)
	}
	return all
}

func (r Row) isListedBy(l Line) bool { return l.subject() == subject{channel: r.Channel, key: r.Key} }

// ownLine returns the position of the one line that a row is compared with, or -1. It prefers a line that agrees.
func (p *Payment) ownLine(row Row, lines []Line) int {
	agrees := func(l Line) bool { return row.isListedBy(l) && l.Amount == row.Amount && l.Currency == p.Currency }
	if i := slices.IndexFunc(lines, agrees); i >= 0 {
		return i
	}
	return slices.IndexFunc(lines, row.isListedBy)
}

// withoutLine finds nothing until a statement that should have listed the row is compared.
func (p *Payment) withoutLine(row Row) []Difference {
	first := slices.IndexFunc(p.Missing, func(place Place) bool { return place.Channel == row.Channel && place.Key == row.Key })
	if first < 0 || row.State != channelfile.Paid {
		return nil
	}
	return []Difference{{Place: p.Missing[first], Class: recon.Long, Amount: -row.Amount, Ours: &row}}
}

func (p *Payment) withLine(row Row, l Line) []Difference {
	d := p.forLine(l, recon.StateDiffers)
	d.Ours = &row
	switch {
	case row.State == channelfile.Open:
		d.Class = recon.LostAnswer
	case row.State != channelfile.Paid:
	case d.IsEstimate: // None of the row is confirmed.
		d.Class, d.Amount = recon.AmountDiffers, -row.Amount
	case l.Amount == row.Amount:
		return nil
	default:
		d.Class, d.Amount = recon.AmountDiffers, l.Amount-row.Amount
	}
	return []Difference{d}
}

// forLine returns the difference of a line for which nothing is posted.
func (p *Payment) forLine(l Line, class recon.Class) Difference {
	d := Difference{Place: l.Place, Class: class, Amount: l.Amount, Theirs: &l}
	if l.Currency != p.Currency {
		d.IsEstimate = true
		d.Amount = int64(cmp.Compare(l.Amount, 0)) * p.Amount
	}
	return d
}
