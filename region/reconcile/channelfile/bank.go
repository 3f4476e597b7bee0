package channelfile

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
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
	line               int64
	endToEnd, fallback string // references
	amount, currency   string
	debit              bool
	date               time.Time
	raw                string
}

type bankBalance struct {
	amount, currency, date string // date is yyyymmdd
	debit, interim         bool
}

// bankStatement is one statement or page. A file may have several.
type bankStatement struct {
	account, currency string
	opening, closing  *bankBalance
	sum               int64
	sequence          int64
	page              pagination
}

// signedAmount returns minor units, negative for a debit.
func signedAmount(amount, currency string, debit bool) (int64, error) {
	n, err := plainDecimal(amount, currency)
	if debit {
		n = -n
	}
	return n, err
}

// accountID drops the spaces and the currency that banks add to an account number.
func (s *bankStatement) accountID(account string) string {
	return strings.TrimRight(strings.TrimSuffix(strings.ToUpper(strings.ReplaceAll(account, " ", "")), s.currency), "/")
}

// selected reports whether a statement is for the mapping's account and currency.
func (r *reader) selected(s *bankStatement) bool {
	return (r.m.StatementAccount == "" || s.accountID(s.account) == s.accountID(r.m.StatementAccount)) &&
		(r.m.Currency == "" || s.currency == "" || strings.EqualFold(s.currency, r.m.Currency))
}

// entry delivers a bank entry. Its offset is its position among the file's entries.
func (r *reader) entry(s *bankStatement, e bankEntry) error {
	s.currency = cmp.Or(s.currency, e.currency)
	if !r.selected(s) {
		return nil
	}
	amount, err := plainDecimal(e.amount, e.currency)
	if err == nil && amount < 0 {
		err = errors.New("it is negative")
	}
	if err != nil {
		return fmt.Errorf("line %d: amount: %w", e.line, err)
	}
	l := Line{Number: e.line, Offset: r.totals.Lines, Account: r.m.Accounts[0], Transfer: cmp.Or(e.endToEnd, e.fallback), Debit: e.debit, Amount: amount, TimeMS: e.date.UnixMilli()}
	r.totals.Lines++
	switch {
	case amount == 0: // a notice, such as a quarter without fees
		return nil
	case l.Transfer == "":
		l.Type = Unreferenced
	case e.endToEnd == "":
		l.Type = SharedReference
	}
	if e.debit {
		amount = -amount
	}
	s.sum += amount
	r.raw = e.raw
	r.bank.lastBooked = max(r.bank.lastBooked, e.date.Format(dayLayout))
	if l.Currency, err = r.currency([]byte(e.currency)); err != nil {
		return r.refuse([]byte(e.raw), e.line, err)
	}
	r.totals.Sum += amount
	return r.each(&l)
}

// endStatement checks that a statement's entries lead from its opening to its closing balance.
func (r *reader) endStatement(s *bankStatement) error {
	if !r.selected(s) {
		return nil
	}
	if s.opening == nil || s.closing == nil {
		return fmt.Errorf("%w: the statement lacks its opening or closing balance, so it may be incomplete", ErrTotals)
	}
	opening, err := signedAmount(s.opening.amount, s.opening.currency, s.opening.debit)
	closing, closingErr := signedAmount(s.closing.amount, s.closing.currency, s.closing.debit)
	if err = errors.Join(err, closingErr); err != nil {
		return fmt.Errorf("balance: %w", err)
	}
	file := &r.bank
	switch {
	case opening+s.sum != closing:
		return fmt.Errorf("%w: the closing balance is %s, but the opening balance and the entries add up to %s", ErrTotals, Money(closing, s.currency), Money(opening+s.sum, s.currency))
	case len(file.pages) == 0:
		file.account = s.accountID(s.account)
		file.currency = s.currency
	case s.accountID(s.account) != file.account:
		return fmt.Errorf("the file has statements for the accounts %q and %q; select one with statement_account", file.account, s.account)
	case s.currency != file.currency:
		return fmt.Errorf("the file has statements in %q and %q; select one with the mapping's currency", file.currency, s.currency)
	case len(file.pages) == maxPages:
		return fmt.Errorf("the file exceeds the limit of %d pages", maxPages)
	}
	file.pages = append(file.pages, page{
		opening: opening, openedOn: strings.Clone(s.opening.date), continued: s.opening.interim,
		closing: closing, closedOn: strings.Clone(s.closing.date), continues: s.closing.interim,
		sequence: s.sequence, number: s.page.Number,
	})
	return file.statements.add(s.page)
}

func (r *reader) readBank() error {
	read := r.readMT940
	if r.m.Format == formatCamt {
		read = r.readCamt
	}
	r.bank = bankFile{messages: pageCount{}, statements: pageCount{}}
	err := read()
	for err == nil && len(r.in.more) > 0 {
		name := r.in.more[0].Name
		r.end = 0
		r.layout = layout{}
		if err = r.m.nextMember(r.in); err == nil {
			err = read()
		}
		if err != nil {
			err = fmt.Errorf("%q: %w", name, err)
		}
	}
	switch wanted := strings.TrimSpace(r.m.Currency + " " + r.m.Format); {
	case err != nil:
		return err
	case len(r.bank.pages) > 0:
		return r.joinPages()
	case r.m.StatementAccount != "":
		return fmt.Errorf("statement_account: the file has no %s statement for the account %q", wanted, r.m.StatementAccount)
	default:
		return fmt.Errorf("the file contains no %s statement", wanted)
	}
}

// placeholders say that an entry has no reference, or that it is in another field.
var placeholders = []string{"", "NOTPROVIDED", "NOT PROVIDED", "NICHT ANGEGEBEN", "NONREF", "NOREF", "N/A", "EREF", "KREF", "MREF", "PREF", "MARF"}

// reference returns the first reference that is usable as a key and is not a placeholder.
func reference(candidates ...string) string {
	for _, c := range candidates {
		c, err := text([]byte(strings.TrimSpace(c)))
		if err == nil && !slices.Contains(placeholders, strings.ToUpper(strings.TrimSuffix(c, "+"))) {
			return c
		}
	}
	return ""
}
