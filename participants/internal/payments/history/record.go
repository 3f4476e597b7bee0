// Package history judges a channel payment by its postings, its adjustments and its lines in every statement so far. It does no I/O.
//
// Most payments are listed once, in the statement of their own day. Nothing is stored about those. Day end begins a Record when
// a statement first says anything else about a payment, and then adds what the earlier statements must have said.
package history

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// Statement names one day's statement of a channel. Day has the form yyyymmdd.
type Statement struct {
	Channel string `json:"c,omitempty"`
	Day     string `json:"d,omitempty"`
}

// Place is an order or refund in a statement. Key is the order's number at the channel, with a refund's after a slash.
type Place struct {
	Statement
	Key string `json:"k,omitempty"`
}

// Line is money that a statement lists under a payment's number.
type Line struct {
	Place
	// Class is empty for a sale or refund.
	Class recon.Class `json:"t,omitempty"`
	// Amount is negative if the money has left the channel account.
	Amount   int64  `json:"a"`
	Currency string `json:"u"`
	AtMS     int64  `json:"m"`
}

// Purpose is the case for which an adjustment was posted. Class is empty if there was none.
type Purpose struct {
	Place
	Class recon.Class `json:"t,omitempty"`
	// Ordinal is that of its Difference.
	Ordinal int `json:"n,omitempty"`
	// IsUnjudged means that Judge did not find that case. An older release did, or the comparison of a single statement.
	IsUnjudged bool `json:"o,omitempty"`
	// IsChargeback marks one without a case.
	IsChargeback bool `json:"b,omitempty"`
}

// Record is what is stored about a payment's statements. Its zero value is empty.
type Record struct {
	Lines []Line
	// Missing has the places at which a statement should have had a line, and had none.
	Missing []Place
	// Comparisons has the statements whose lines are complete, each with the number of its latest comparison.
	Comparisons map[Statement]int64
	// Purposes are by the id of the adjustment. An older release has stored none.
	Purposes map[string]Purpose
	// Closed has the differences that an operator has closed, by Difference.Fingerprint.
	Closed []string
}

// HasStatements reports whether day end has recorded anything.
func (r *Record) HasStatements() bool { return len(r.Lines)+len(r.Missing)+len(r.Comparisons) > 0 }

// Reading is what one comparison has found about a payment.
type Reading struct {
	Statement
	// Number rises with each comparison of the statement.
	Number  int64
	Lines   []Line
	Missing []Place
	// IsPartial means that some of the statement's lines were unreadable.
	IsPartial bool
}

// Add records a reading. A complete one replaces the statement's earlier version, unless a later comparison has been recorded.
// A partial one only adds lines, because an absent line may be one of the unreadable ones.
func (r *Record) Add(reading Reading) {
	if reading.Number < r.Comparisons[reading.Statement] {
		return
	}
	if reading.IsPartial {
		r.addNew(reading.Lines)
		return
	}
	r.Lines = slices.DeleteFunc(r.Lines, func(l Line) bool { return l.Statement == reading.Statement })
	r.Lines = append(r.Lines, reading.Lines...)
	r.Missing = slices.DeleteFunc(r.Missing, func(p Place) bool { return p.Statement == reading.Statement })
	r.Missing = append(r.Missing, reading.Missing...)
	if r.Comparisons == nil {
		r.Comparisons = map[Statement]int64{}
	}
	r.Comparisons[reading.Statement] = reading.Number
}

// addNew skips a line if its place already has one of its class, which it may only repeat or correct.
func (r *Record) addNew(lines []Line) {
	known := slices.Clone(r.Lines)
	for _, l := range lines {
		if !slices.ContainsFunc(known, func(old Line) bool { return old.Place == l.Place && old.Class == l.Class }) {
			r.Lines = append(r.Lines, l)
		}
	}
}

// Mentions reports whether the record has anything from a statement.
func (r *Record) Mentions(statement Statement) bool {
	hasLine := slices.ContainsFunc(r.Lines, func(l Line) bool { return l.Statement == statement })
	return hasLine || r.Comparisons[statement] > 0 || slices.ContainsFunc(r.Missing, func(p Place) bool { return p.Statement == statement })
}

// Knows reports whether the record says what a statement has at a place: a line of a class, or for a sale or refund also none.
func (r *Record) Knows(place Place, class recon.Class) bool {
	hasLine := slices.ContainsFunc(r.Lines, func(l Line) bool { return l.Place == place && l.Class == class })
	return hasLine || class == "" && slices.Contains(r.Missing, place)
}

// Covers reports whether Judge has the lines behind a case. It lacks them if an older release has compared that statement.
func (r *Record) Covers(place Place, class recon.Class) bool {
	switch {
	case !IsJudged(class):
		return false
	case r.Comparisons[place.Statement] > 0:
		return true
	case class == recon.Duplicate, class == Revised: // One line does not show that there was no second.
		return false
	}
	return r.Knows(place, lineClassOf(class))
}

// HasEarlierCopy reports whether an earlier statement has a dispute or similar line with the same amount and time. l may be nil.
func (r *Record) HasEarlierCopy(l *Line) bool {
	return l != nil && l.Class != "" && l.AtMS != 0 && slices.ContainsFunc(r.Lines, func(other Line) bool {
		return other.Day < l.Day && other.subject() == l.subject() && other.Amount == l.Amount && other.AtMS == l.AtMS
	})
}

// SetPurpose records why an adjustment was posted.
func (r *Record) SetPurpose(adjustment string, purpose Purpose) {
	if r.Purposes == nil {
		r.Purposes = map[string]Purpose{}
	}
	r.Purposes[adjustment] = purpose
}

// CounterPrefix starts the name of each of a record's counters, and a fact in JSON follows.
// A record is stored as counters of the payment's account, because an older release keeps those when it rewrites the document.
const CounterPrefix = "history|"

// fact has one field, or Adjustment with Purpose.
type fact struct {
	Line       *Line      `json:"line,omitempty"`
	Missing    *Place     `json:"missing,omitempty"`
	Compared   *Statement `json:"compared,omitempty"`
	Adjustment string     `json:"adjustment,omitempty"`
	Purpose    Purpose    `json:"for,omitzero"`
	Closed     string     `json:"closed,omitempty"`
}

// Counters returns the record's stored form.
func (r *Record) Counters() (map[string]int64, error) {
	counters := map[string]int64{}
	var failure error
	add := func(f fact, n int64) {
		text, err := json.Marshal(f)
		failure = cmp.Or(failure, err)
		counters[CounterPrefix+string(text)] += n
	}
	for _, l := range r.Lines {
		add(fact{Line: &l}, 1)
	}
	for _, place := range r.Missing {
		add(fact{Missing: &place}, 1)
	}
	for statement, number := range r.Comparisons {
		add(fact{Compared: &statement}, number)
	}
	for id, purpose := range r.Purposes {
		add(fact{Adjustment: id, Purpose: purpose}, 1)
	}
	for _, fingerprint := range r.Closed {
		add(fact{Closed: fingerprint}, 1)
	}
	return counters, failure
}

// Decode reverses Counters. It ignores the account's other counters.
func Decode(counters map[string]int64) (r Record, _ error) {
	for _, name := range slices.Sorted(maps.Keys(counters)) {
		text, isFact := strings.CutPrefix(name, CounterPrefix)
		if !isFact || counters[name] < 1 {
			continue
		}
		var f fact
		if err := json.Unmarshal([]byte(text), &f); err != nil {
			return Record{}, fmt.Errorf("a payment's history is damaged; run lockstep drift run: %w", err)
		}
		switch {
		case f.Line != nil:
			r.Lines = append(r.Lines, slices.Repeat([]Line{*f.Line}, int(counters[name]))...)
		case f.Missing != nil:
			r.Missing = append(r.Missing, *f.Missing)
		case f.Compared != nil:
			if r.Comparisons == nil {
				r.Comparisons = map[Statement]int64{}
			}
			r.Comparisons[*f.Compared] = counters[name]
		case f.Adjustment != "":
			r.SetPurpose(f.Adjustment, f.Purpose)
		default:
			r.Closed = append(r.Closed, f.Closed)
		}
	}
	return r, nil
}
