package channelfile

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"
)

const (
	formatCamt  = "camt053"
	formatMT940 = "mt940"
)

// isBank reports whether the format is a standard bank statement, which needs no field mapping.
func (m *Mapping) isBank() bool { return m.Format == formatCamt || m.Format == formatMT940 }

// bankEntry is a booked entry of a bank statement.
type bankEntry struct {
	line                        int64
	reference, amount, currency string
	debit                       bool
	date                        time.Time
	raw                         string
}

type bankBalance struct {
	amount, currency, date string // date is yyyymmdd
	debit                  bool
}

// bankStatement is one statement or page. A file may have several.
type bankStatement struct {
	account          string
	opening, closing *bankBalance
	sum              int64
}

func (b *bankBalance) minor() (int64, error) {
	n, err := scaled([]byte(b.amount), exponent(b.currency))
	if b.debit {
		n = -n
	}
	return n, err
}

// selected reports whether a statement is for the mapping's account.
func (r *reader) selected(s *bankStatement) bool {
	return r.m.StatementAccount == "" || strings.EqualFold(s.account, r.m.StatementAccount)
}

// entry delivers a bank entry. Its offset is its position among the file's entries.
func (r *reader) entry(s *bankStatement, e bankEntry) error {
	if !r.selected(s) {
		return nil
	}
	amount, err := scaled([]byte(e.amount), exponent(e.currency))
	if err == nil && amount < 0 {
		err = errors.New("it is negative")
	}
	if err != nil {
		return fmt.Errorf("line %d: amount: %w", e.line, err)
	}
	l := Line{Number: e.line, Offset: r.totals.Lines, Account: r.m.Accounts[0], Debit: e.debit, Amount: amount, TimeMS: e.date.UnixMilli()}
	if r.totals.Lines++; e.debit {
		amount = -amount
	}
	s.sum += amount
	r.raw = e.raw
	if l.Transfer, err = text([]byte(e.reference)); err == nil {
		l.Currency, err = r.currency([]byte(e.currency))
	}
	if err = cmp.Or(err, r.complete(&l)); err != nil {
		return r.refuse([]byte(e.raw), e.line, err)
	}
	r.totals.Sum += amount
	return r.each(&l)
}

// endStatement checks that a statement's entries lead from its opening to its closing balance, and that it continues the previous one.
func (r *reader) endStatement(s *bankStatement) error {
	if !r.selected(s) {
		return nil
	}
	if s.opening == nil || s.closing == nil {
		return fmt.Errorf("%w: the statement lacks its opening or closing balance, so it may be incomplete", ErrTotals)
	}
	opening, err := s.opening.minor()
	closing, closingErr := s.closing.minor()
	if err = errors.Join(err, closingErr); err != nil {
		return fmt.Errorf("balance: %w", err)
	}
	switch {
	case opening+s.sum != closing:
		return fmt.Errorf("%w: the closing balance is %d minor units, but the opening balance and the entries add up to %d", ErrTotals, closing, opening+s.sum)
	case r.totals.Opening == nil:
		r.totals.Opening, r.account = &opening, s.account
	case s.account != r.account:
		return fmt.Errorf("the file has statements for the accounts %q and %q; select one with statement_account", r.account, s.account)
	case opening != *r.totals.Closing:
		return fmt.Errorf("%w: a page opens with %d minor units, but the previous one closed with %d", ErrTotals, opening, *r.totals.Closing)
	}
	r.totals.Closing, r.totals.Day = &closing, s.closing.date
	return nil
}

func (r *reader) readBank() error {
	read := r.readMT940
	if r.m.Format == formatCamt {
		read = r.readCamt
	}
	if err := read(); err != nil {
		return err
	}
	switch {
	case r.totals.Opening != nil:
		return nil
	case r.m.StatementAccount != "":
		return fmt.Errorf("statement_account: the file has no %s statement for the account %q", r.m.Format, r.m.StatementAccount)
	}
	return fmt.Errorf("the file contains no %s statement", r.m.Format)
}

// reference returns the first reference that is not a placeholder.
func reference(candidates ...string) string {
	for _, c := range candidates {
		if c = strings.TrimSpace(c); c != "" && c != "NOTPROVIDED" && c != "NONREF" {
			return c
		}
	}
	return ""
}
