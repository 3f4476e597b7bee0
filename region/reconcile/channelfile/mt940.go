package channelfile

import (
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"
)

var (
	mt940Tag     = regexp.MustCompile(`^(?:\{.*\{4:)?:(\d\d[A-Z]?):(.*)$`)
	mt940Balance = regexp.MustCompile(`^([CD])(\d{6})([A-Z]{3})(\d+),(\d*)$`)
	// Value date, optional booking date, direction, funds code, amount, type, our reference and the bank's.
	mt940Entry = regexp.MustCompile(`^(\d{6})(\d{4})?(R?[CD])[A-Z]?(\d+),(\d*)[A-Z].{3}(.*?)(?://(.*))?$`)
)

// readMT940 reads SWIFT MT940 messages, with or without their envelope.
func (r *reader) readMT940() error {
	if err := r.detect(); err != nil {
		return err
	}
	var s *bankStatement
	pageFollows := false
	for {
		text, err := r.next()
		if errors.Is(err, io.EOF) {
			if s != nil || pageFollows {
				return fmt.Errorf("%w: the file ends before the final closing balance (:62F:), so it is incomplete", ErrTotals)
			}
			return nil
		}
		if err != nil {
			return fmt.Errorf("line %d: %w", r.n, err)
		}
		tag := mt940Tag.FindStringSubmatch(strings.TrimSpace(string(decode(r.encoding, text))))
		switch {
		case tag == nil: // narrative text or the envelope
		case tag[1] == "25" && s == nil:
			s = &bankStatement{account: strings.TrimSpace(tag[2])}
		case s != nil:
			if err = r.mt940Field(s, tag[1], tag[2]); err == nil && s.closing != nil {
				err, s, pageFollows = r.endStatement(s), nil, tag[1] == "62M"
			}
		case tag[1] == "61":
			err = errors.New("an entry is outside a statement")
		}
		if err != nil {
			return fmt.Errorf("MT940 line %d: %w", r.n, err)
		}
	}
}

func (r *reader) mt940Field(s *bankStatement, tag, value string) error {
	switch tag {
	case "25":
		return fmt.Errorf("%w: the previous statement has no closing balance", ErrTotals)
	case "60F", "60M", "62F", "62M":
		p := mt940Balance.FindStringSubmatch(value)
		if p == nil {
			return fmt.Errorf("%q is not a balance", value)
		}
		balance := &bankBalance{p[4] + "." + p[5], p[3], "20" + p[2], p[1] == "D"}
		if tag[1] == '0' {
			s.opening = balance
		} else {
			s.closing = balance
		}
	case "61":
		p := mt940Entry.FindStringSubmatch(value)
		if p == nil || s.opening == nil {
			return fmt.Errorf("%q is not an entry that follows an opening balance", value)
		}
		date, err := time.ParseInLocation("060102", p[1], r.m.zone)
		if err == nil && p[2] != "" {
			date, err = time.ParseInLocation("0102", p[2], r.m.zone)
			date = nearDay(date, "20"+p[1])
		}
		if err != nil {
			return fmt.Errorf("date: %w", err)
		}
		debit := p[3] == "D" || p[3] == "RC" // RC reverses a credit
		return r.entry(s, bankEntry{r.n, reference(p[6], p[7]), p[4] + "." + p[5], s.opening.currency, debit, date, ":61:" + value})
	}
	return nil
}
