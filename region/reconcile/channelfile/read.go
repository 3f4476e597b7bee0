package channelfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"strings"
	"time"
)

// State is what a channel says of an order.
type State byte

// The states. None is that of files that have none.
const (
	None State = iota
	Paid
	Failed
	Open
)

func (s State) String() string { return [...]string{"none", "paid", "failed", "open"}[s] }

// Line is a line of a file.
type Line struct {
	Number int64
	Offset int64 // of its first byte in the file
	// Key fields, by the kind of the file.
	Payment, Merchant, OrderNo, Refund string
	Account, Transfer                  string
	Debit                              bool
	Amount                             int64 // minor units
	Currency                           string
	State                              State
	TimeMS                             int64
	Count                              int64
	Type                               LineType
	// Returned marks a failed refund whose money has come back.
	Returned bool
}

// Bad is a line that cannot be read.
type Bad struct {
	Number int64
	Why    string // begins with the field
	Text   string
}

// Totals are what was counted, and what the file says of itself.
type Totals struct {
	Lines, Bad int64
	Sum        int64 // of the good lines' amounts, credits less debits in a bill
	// Of header and trailer; "" and nil where the file says nothing.
	Day              string
	CutMS            int64
	Opening, Closing *int64 // minor units
	// A bank statement may say that it has pages outside this file; see CheckPages.
	LacksEarlierPage, LacksLaterPage bool
}

const lineMax = 64 << 10

// ErrTotals says that a file does not hold what its control totals say.
var ErrTotals = errors.New("the control totals are wrong")

// Read gives every line of a file: good ones to each, others to bad. The error says why the file cannot be taken: it
// contradicts its control totals, is cut short, or has too many bad lines. What each was given before then is void.
func (m *Mapping) Read(r io.Reader, each func(*Line) error, bad func(Bad) error) (Totals, error) {
	return m.ReadDay(r, "", each, bad)
}

// ReadDay is Read for the file of a known day (yyyymmdd), which supplies the year for times that lack one.
func (m *Mapping) ReadDay(file io.Reader, day string, each func(*Line) error, bad func(Bad) error) (Totals, error) {
	r, err := m.open(file, day)
	r.each, r.bad = each, bad
	switch {
	case err != nil:
	case m.isBank():
		err = r.readBank()
	default:
		if err = r.readText(); err != nil && r.hint != "" {
			err = fmt.Errorf("%w; %s", err, r.hint)
		}
	}
	return r.totals, errors.Join(err, r.in.close())
}

// open returns a reader whose content the caller closes, even after an error.
func (m *Mapping) open(file io.Reader, day string) (*reader, error) {
	r := &reader{m: m, day: day, in: &content{}, said: map[string]int64{}}
	r.in.from(file)
	return r, m.unpack(r.in, day)
}

func (r *reader) readText() error {
	if err := r.detect(); err != nil {
		return err
	}
	for {
		text, err := r.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", r.n, err)
		}
		if err := r.take(text); err != nil {
			return err
		}
	}
	if err := r.closed(); err != nil {
		return err
	}
	if err := r.dropTitles(); err != nil {
		return err
	}
	return r.check()
}

type reader struct {
	m       *Mapping
	each    func(*Line) error
	bad     func(Bad) error
	n       int64
	at, end int64 // where the line begins and ends
	totals  Totals
	said    map[string]int64 // by frame fields
	fields  [][]byte
	layout
	in             *content
	day            string
	unterminated   bool   // the last record has no line ending
	extraLines     int64  // of the last record, beyond its first
	joint          string // the mapping's separator for the last record
	raw            string // the last entry of a bank statement
	bank           bankFile
	totalsCurrency string // of the last line, before conversion
	zones          map[string]*time.Location
	row            rowFacts
	// leading are the unreadable lines before the first good one; see dropTitles.
	leading                  []Bad
	started                  bool
	ignored, credits, debits int64
	// ends are the last lines, as far as they look like the file's end; spare has the memory of those that were not.
	ends, spare []kept
	refunds     struct{ count, sum int64 }
	money       [16]byte // the currency that was read last, so that it is not made anew for each line
	moneyText   string
}

func (r *reader) take(text []byte) error {
	m := r.m
	text = r.uncut(text)
	switch {
	case r.n == r.header:
		return r.frame("header", m.Header, text)
	case r.n <= r.preamble:
		if m.Totals == "none" && r.titles == 0 && r.line(text, &Line{}) == nil {
			return fmt.Errorf("skip: line %d would be lost", r.n)
		}
		return nil
	case r.blank(text):
		return nil
	case m.Summary != nil && r.fits(m.Summary, text):
		return r.frame("summary", m.Summary, text)
	}
	for _, prefix := range m.Ignore {
		if r.fits(&Frame{Begins: prefix}, text) {
			return nil
		}
	}
	return r.follow(text, r.n, r.at)
}

// order takes a line that is neither header nor trailer.
func (r *reader) order(text []byte, n, at int64) error {
	m := r.m
	l := Line{Number: n, Offset: at}
	err := r.line(text, &l)
	if r.row.otherAccount != "" && err == nil {
		return fmt.Errorf("statement_account: line %d is for the account %q, not %q", n, r.row.otherAccount, m.StatementAccount)
	}
	if r.totals.Lines++; err != nil {
		if !r.started && len(r.leading) < sampleLines {
			r.leading = append(r.leading, r.badLine(text, n, err))
			return nil
		}
		return r.refuse(text, n, err)
	}
	r.started = true
	amount := r.row.total
	r.totals.Sum += amount
	if l.Debit {
		r.debits += max(amount, -amount)
	} else {
		r.credits += amount
	}
	if l.isRefund() || r.row.inRefundColumn {
		r.refunds.count++
		r.refunds.sum += amount
	}
	if r.row.ignored {
		r.totals.Lines--
		r.ignored++
		return nil
	}
	return r.each(&l)
}

// dropTitles discards unreadable lines above the data only if the file's own count shows that they are not orders.
func (r *reader) dropTitles() error {
	if count, ok := r.said["count"]; ok {
		if extra := r.totals.Lines + r.ignored - count - r.said["refund_count"]; extra > 0 && extra <= int64(len(r.leading)) {
			r.leading = r.leading[extra:]
			r.totals.Lines -= extra
		}
	}
	for _, b := range r.leading {
		if err := r.report(b); err != nil {
			return err
		}
	}
	return nil
}

func (r *reader) badLine(text []byte, n int64, why error) Bad {
	return Bad{Number: n, Why: why.Error(), Text: strings.ToValidUTF8(string(r.readable(text)), "\ufffd")}
}

// refuse reports a bad line.
func (r *reader) refuse(text []byte, n int64, why error) error {
	return r.report(r.badLine(text, n, why))
}

func (r *reader) report(b Bad) error {
	r.totals.Bad++
	if r.totals.Bad > int64(r.m.BadLinesMax) {
		return fmt.Errorf("line %d: %s; with %d unreadable lines the file does not match the mapping, so nothing of it is taken", b.Number, b.Why, r.totals.Bad)
	}
	if r.hint == "" {
		r.hint = fmt.Sprintf("line %d is unreadable: %s", b.Number, b.Why)
	}
	return r.bad(b)
}

// field is a value's text.
func (r *reader) field(f Field) ([]byte, error) {
	if r.m.Format == "fixed" {
		text := r.fields[0]
		if len(text) < f.From-1+f.Width {
			return nil, fmt.Errorf("the line has %d bytes, but the field is at bytes %d to %d", len(text), f.From, f.From+f.Width-1)
		}
		return r.bare(decode(r.encoding, text[f.From-1:f.From-1+f.Width]), f), nil
	}
	if len(r.fields) < f.Column {
		return nil, fmt.Errorf("the line has %d columns, but the field is in column %d", len(r.fields), f.Column)
	}
	return r.bare(r.fields[f.Column-1], f), nil
}

// bare is a value without what stands around it; nil where it stands for nothing.
func (r *reader) bare(v []byte, f Field) []byte {
	v = bytes.TrimSpace(v)
	if r.m.Trim != "" {
		v = bytes.Trim(v, r.m.Trim+" \t")
	}
	if f.None != "" && string(v) == f.None {
		return nil
	}
	return v
}

// LineAt reads the one line of a file that begins at an offset, as it stands there and as the mapping reads it.
func (m *Mapping) LineAt(f io.ReaderAt, offset int64) (l Line, raw string, err error) {
	missing := fmt.Errorf("there is no readable line at offset %d", offset)
	err = m.LinesAt(io.NewSectionReader(f, 0, math.MaxInt64), "", []int64{offset}, func(line Line, text string) { l, raw, missing = line, text, nil })
	if err == nil {
		err = missing
	}
	return l, raw, err
}
