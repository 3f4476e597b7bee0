package channelfile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"
)

var (
	// Only known tags start a field, because wrapped text can begin with part of a time, such as :26:37.
	mt940Tag     = regexp.MustCompile(`^[\s\x01]*(?:-?\}?\{.*\{4:)?:(2[01]|25P?|28C?|6[02][FM]?|6[145]|86|NS):(.*)$`)
	mt940Balance = regexp.MustCompile(`^([CD])(\d{6})([A-Z]{3})?(\d+(?:[,.]\d*)?|[,.]\d+)(?:-\}?.*)?$`)
	// Value date, optional booking date, direction, funds code or currency, amount, and the type with the references.
	mt940Entry = regexp.MustCompile(`^(\d{6}) *(\d{4}|\d{6})? *(R?[CD]) ?(?:[A-Z]|[A-Z]{3})? *(\d+(?:[,.]\d*)?|[,.]\d+) *([A-Za-z/].*)?$`)
	mt940Type  = regexp.MustCompile(`^[A-Z][A-Za-z0-9 ]{3}`)
)

// mt940 is the state between the fields of a file.
type mt940 struct {
	*reader
	statement *bankStatement
	// The current entry is delivered when the next one or the closing balance starts.
	entryLine        int64
	lines, narrative []string // of :61: and :86:
	size             int
}

// readMT940 reads SWIFT MT940 messages, with or without their envelope.
func (r *reader) readMT940() error {
	if err := r.detect(); err != nil {
		return err
	}
	p, tag := &mt940{reader: r}, ""
	for {
		raw, err := r.next()
		if errors.Is(err, io.EOF) {
			if p.statement != nil {
				return fmt.Errorf("%w: the file ends before the final closing balance (:62F:), so it is incomplete", ErrTotals)
			}
			return nil
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", r.n, err)
		}
		text := string(decode(r.encoding, raw))
		if field := mt940Tag.FindStringSubmatch(text); field != nil {
			tag, text = field[1], field[2]
			err = p.startField(tag, strings.TrimSpace(text))
		}
		if err = cmp.Or(err, p.collect(tag, text)); err != nil {
			return fmt.Errorf("MT940 line %d: %w", r.n, err)
		}
	}
}

// collect keeps a line that belongs to the current entry.
func (p *mt940) collect(tag, text string) error {
	switch {
	case tag == "61":
		p.lines = append(p.lines, strings.TrimSpace(text))
	case tag == "86" && p.lines != nil:
		p.narrative = append(p.narrative, text)
	default:
		return nil
	}
	p.size += len(text) + 1
	if p.size > lineMax {
		return fmt.Errorf("the entry exceeds the limit of %d bytes", lineMax)
	}
	return nil
}

func (p *mt940) startField(tag, value string) (err error) {
	s := p.statement
	switch number := tag[:2]; {
	case number == "25" && (s == nil || s.opening == nil):
		p.statement = &bankStatement{account: value}
	case number == "61":
		if s == nil || s.opening == nil {
			return errors.New("an entry is outside a statement, or precedes its opening balance")
		}
		err = p.endEntry()
		p.entryLine = p.n
	case s == nil:
	case number == "28" && s.opening == nil:
		s.sequence, s.page.Number = mt940Sequence(value)
	case number == "60" && s.opening != nil:
		return fmt.Errorf("%w: the previous statement has no closing balance", ErrTotals)
	case number == "60":
		s.opening, err = s.mt940Balance(tag, value)
	case number == "62":
		if s.closing, err = s.mt940Balance(tag, value); err != nil {
			return err
		}
		if err := p.endEntry(); err != nil {
			return err
		}
		p.statement = nil
		return p.endStatement(s)
	}
	return err
}

func mt940Sequence(value string) (statement, page int64) {
	before, after, _ := strings.Cut(value, "/")
	return ordinal(before), ordinal(after)
}

func (s *bankStatement) mt940Balance(tag, value string) (*bankBalance, error) {
	parts := mt940Balance.FindStringSubmatch(strings.ToUpper(strings.Join(strings.Fields(value), "")))
	if parts == nil || parts[3] == "" && s.currency == "" {
		return nil, fmt.Errorf("%.100q is not a balance", value)
	}
	s.currency = cmp.Or(s.currency, parts[3])
	return &bankBalance{amount: parts[4], currency: cmp.Or(parts[3], s.currency), date: calendarDay("20" + parts[2]), debit: parts[1] == "D", interim: strings.HasSuffix(tag, "M")}, nil
}

func (p *mt940) endEntry() error {
	lines, narrative := p.lines, p.narrative
	p.lines, p.narrative, p.size = nil, nil, 0
	if lines == nil {
		return nil
	}
	parts := mt940Entry.FindStringSubmatch(lines[0])
	if parts == nil { // some banks wrap the field anywhere
		parts = mt940Entry.FindStringSubmatch(strings.Join(lines, ""))
	}
	if parts == nil {
		return fmt.Errorf("the entry %.100q on line %d is unreadable", lines[0], p.entryLine)
	}
	date, err := time.ParseInLocation(dayLayout, bookingDay(parts[1], parts[2]), p.m.zone)
	if err != nil {
		return fmt.Errorf("date of the entry on line %d: %w", p.entryLine, err)
	}
	owner, bank, _ := strings.Cut(parts[5], "//")
	if !strings.HasPrefix(owner, "NONREF") && reference(owner) != "" { // otherwise the type is missing
		owner = mt940Type.ReplaceAllString(owner, "")
	}
	owner, _, _ = strings.Cut(strings.TrimSpace(owner), "  ") // a name may follow the padded reference
	e := bankEntry{
		line: p.entryLine, amount: parts[4], currency: p.statement.currency, date: date, raw: ":61:" + parts[0],
		debit:    parts[3] == "D" || parts[3] == "RC", // RC reverses a credit
		fallback: reference(owner, bank),
	}
	if p.m.MT940Reference != "owner" {
		e.endToEnd = reference(endToEndID(narrative))
	}
	if narrative != nil {
		e.raw += " :86:" + strings.Join(narrative, "")
	}
	return p.entry(p.statement, e)
}

// bookingDay returns yyyymmdd from a value date (yymmdd) and an optional booking date (mmdd or yymmdd).
func bookingDay(value, booked string) string {
	if len(booked) == 6 {
		return calendarDay("20" + booked)
	}
	if booked == "" || booked == "0000" {
		return calendarDay("20" + value)
	}
	year := 2000 + ordinal(value[:2])
	switch months := ordinal(booked[:2]) - ordinal(value[2:4]); {
	case months > 6:
		year--
	case months < -6:
		year++
	}
	return calendarDay(fmt.Sprintf("%d%s", year, booked))
}

// calendarDay replaces 29 and 30 February with the month's last day. Some banks count 30 days in every month.
func calendarDay(day string) string {
	if day[4:] == "0229" || day[4:] == "0230" {
		return time.Date(int(ordinal(day[:4])), time.March, 0, 0, 0, 0, 0, time.UTC).Format(dayLayout)
	}
	return day
}
