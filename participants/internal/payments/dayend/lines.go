package dayend

import (
	"slices"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	recon "github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// This file picks the lines of a statement that must be recorded. It does no I/O.

// maxRecorded bounds the payments of one statement that are recorded. It exceeds maxCasesPerDay, because late lines open no case.
const maxRecorded = 4 * maxCasesPerDay

// lineFilter keeps all lines of each payment that has a history, or that the statement does not list exactly as we have it.
type lineFilter struct {
	statement history.Statement
	// readings are by payment.
	readings map[string]*history.Reading

	// These describe the payment whose keys are being observed. A payment's keys follow each other.
	payment string
	lines   []history.Line
	differs bool
}

func newLineFilter(statement history.Statement, withHistory map[string]bool) *lineFilter {
	f := &lineFilter{statement: statement, readings: map[string]*history.Reading{}}
	for id := range withHistory {
		f.readingOf(id)
	}
	return f
}

func (f *lineFilter) readingOf(payment string) *history.Reading {
	if f.readings[payment] == nil {
		f.readings[payment] = &history.Reading{Statement: f.statement}
	}
	return f.readings[payment]
}

// observe is recon.Book.Observe.
func (f *lineFilter) observe(ours, theirs []recon.Row) {
	key := slices.Concat(ours, theirs)[0].Key
	payment := gateway.PaymentOf(&recon.Finding{Key: key})
	if payment == "" {
		return
	}
	if payment != f.payment {
		f.endPayment()
		f.payment = payment
	}
	mayBeTakenBack := len(theirs) > 1 && slices.ContainsFunc(theirs, func(r recon.Row) bool { return r.State == channelfile.Failed })
	theirs = slices.DeleteFunc(theirs, func(r recon.Row) bool { return r.State != channelfile.Paid || r.Class() == recon.Fee })
	isSame := func(a, b recon.Row) bool {
		return b.Class() == "" && a.Signed() == b.Signed() && a.Currency == b.Currency
	}
	f.differs = f.differs || mayBeTakenBack || !slices.EqualFunc(ours, theirs, isSame)
	for _, r := range theirs {
		place := history.Place{Statement: f.statement, Key: key}
		f.lines = append(f.lines, history.Line{Place: place, Class: r.Class(), Amount: r.Signed(), Currency: r.Currency, AtMS: r.AtMS})
	}
}

func (f *lineFilter) endPayment() {
	if f.differs && len(f.readings) <= maxRecorded || f.readings[f.payment] != nil {
		f.readingOf(f.payment).Lines = f.lines
	}
	f.payment, f.lines, f.differs = "", nil, false
}

// finish adds what only the comparison's findings say.
func (f *lineFilter) finish(findings []recon.Finding) map[string]*history.Reading {
	f.endPayment()
	for _, found := range findings {
		payment := gateway.PaymentOf(&found)
		if payment == "" {
			continue
		}
		place := history.Place{Statement: f.statement, Key: found.Key}
		switch {
		case found.Ours != nil && found.Theirs == nil:
			f.readingOf(payment).Missing = append(f.readingOf(payment).Missing, place)
		case gateway.StandsAlone(&found): // The line has failed afterwards, so it must not be booked.
			reading := f.readingOf(payment)
			reading.Lines = slices.DeleteFunc(reading.Lines, func(l history.Line) bool { return l.Place == place && l.Class == "" })
		case found.Class == recon.TakenBack:
			line := history.Line{Place: place, Class: recon.TakenBack, Amount: -found.Ours.Signed(), Currency: found.Ours.Currency, AtMS: found.Theirs.AtMS}
			f.readingOf(payment).Lines = append(f.readingOf(payment).Lines, line)
		}
	}
	return f.readings
}
