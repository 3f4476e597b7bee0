package channelfile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"
)

// rowFacts is what the last line said beyond its Line.
type rowFacts struct {
	ignored      bool
	hasAmount    bool
	hasTotal     bool
	total        int64 // the amount that counts towards the control totals
	zone         *time.Location
	otherAccount string
	// inRefundColumn marks a line that the control totals count as a refund.
	inRefundColumn bool
	// The order's own amount, if the channel converted it.
	orderAmount   int64
	orderCurrency string
}

// line reads a line's fields. The error begins with the field's name.
func (r *reader) line(text []byte, l *Line) error {
	r.row = rowFacts{zone: r.m.zone}
	if err := r.split(text); err != nil {
		return err
	}
	if r.titles > 0 && r.m.Totals == "none" && r.usedCells() > r.titles { // no sum would reveal shifted cells
		return fmt.Errorf("columns: the line has %d cells but there are %d titles; a value may contain an unquoted separator", r.usedCells(), r.titles)
	}
	l.Currency = r.m.Currency
	if r.m.Kind == Bill && len(r.m.Accounts) > 0 {
		l.Account = r.m.Accounts[0] // unless a field names it
	}
	for i := range r.columns {
		c := &r.columns[i]
		v, err := r.field(c.Field)
		if err == nil {
			err = r.value(c.name, v, l)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
		if r.row.ignored && r.m.Totals == "none" {
			break
		}
	}
	r.totalsCurrency = l.Currency
	if !r.row.hasTotal {
		r.row.total = l.Amount
		if r.m.Kind == Bill && l.Debit {
			r.row.total = -l.Amount
		}
	}
	if r.row.ignored {
		return nil
	}
	return r.complete(l)
}

// complete checks that a line has the values that its type requires.
func (r *reader) complete(l *Line) error {
	if err := r.classify(l); err != nil {
		return err
	}
	moved := l.State == Paid || r.m.Kind == Bill // what failed or is open may have neither amount nor time
	if l.Amount == 0 && r.row.hasAmount && (r.m.OwnOrders || l.Type == Dispute || l.Type == Fee || l.Type == Adjustment) {
		moved = false
	}
	switch {
	case moved && l.Amount <= 0:
		return fmt.Errorf("amount: %d is not positive, and the line is not a refund", l.Amount)
	case l.Currency == "":
		return errors.New("currency: neither the line nor the mapping names it")
	case moved && l.TimeMS == 0:
		return fmt.Errorf("time: it is empty; the layout is %s", r.m.Time)
	case r.m.Kind == Bill && l.Account == "":
		return errors.New("account: the line names no account")
	}
	return r.convert(l)
}

// amountElsewhere reports whether another column may hold the line's amount.
func (r *reader) amountElsewhere(l *Line) bool {
	return l.Type != Ordinary || l.Refund != "" && r.m.Has("refund_amount") || r.m.Has("debit_amount")
}

const textMax = 128

func (r *reader) value(name string, v []byte, l *Line) (err error) {
	if len(v) == 0 && (name == "time" || name == "zone" || r.row.ignored || (name == "amount" || name == "total") && (l.State == Failed || l.State == Open)) {
		return nil // complete says whether it may be empty
	}
	switch name {
	case "payment":
		l.Payment, err = text(v)
	case "merchant":
		l.Merchant, err = text(v)
	case "order_no":
		l.OrderNo, err = text(v)
	case "refund":
		l.Refund, err = text(v)
	case "account":
		l.Account, err = text(v)
	case "transfer":
		l.Transfer, err = text(v)
	case "currency":
		if len(v) > 0 || l.Type == Ordinary || !r.m.Has("net_currency") {
			l.Currency, err = r.currency(v)
		}
	case "amount":
		if len(v) > 0 || !r.amountElsewhere(l) {
			r.row.hasAmount = true
			l.Amount, err = r.minor(v, l.Currency)
		}
	case "refund_amount":
		if l.isRefund() && (len(v) > 0 || l.State != Failed) {
			l.Amount, err = r.minor(v, l.Currency)
		} else {
			err = r.secondAmount(name, v, l)
		}
	case "debit_amount", "net_currency", "net_credit", "net_debit", "order_currency", "order_amount":
		err = r.secondAmount(name, v, l)
	case "total":
		r.row.total, err = r.minor(v, l.Currency)
		r.row.hasTotal = true
	case "refund_state":
		if l.Refund != "" && l.State == Paid {
			if l.State = stateNamed(translate(r.m.RefundStates, v)); l.State == None {
				err = fmt.Errorf("%q is not listed in the mapping's refund_states", v)
			}
		}
	case "statement_account":
		if !strings.EqualFold(string(v), r.m.StatementAccount) {
			r.row.otherAccount = cmp.Or(string(v), "(empty)")
		}
	case "zone":
		r.row.zone, err = r.zoneNamed(string(v))
	case "count":
		l.Count, err = integer(v)
	case "state":
		err = r.state(v, l)
	case "direction":
		l.Debit, err = r.m.direction(v)
	case "time":
		l.TimeMS, err = r.time(v, r.row.zone)
	}
	return err
}

// text is an id as databases keep it: PostgreSQL refuses what is not UTF-8, and with one such key the whole day.
func text(v []byte) (string, error) {
	if len(v) > textMax {
		return "", fmt.Errorf("%d bytes; at most %d are possible", len(v), textMax)
	}
	ascii := true
	for _, c := range v {
		if c < 0x20 || c == 0x7f {
			return "", fmt.Errorf("it holds the byte %#02x, which no id has", c)
		}
		ascii = ascii && c < utf8.RuneSelf
	}
	if !ascii && bytes.ContainsRune(v, utf8.RuneError) {
		return "", fmt.Errorf("%q is not UTF-8 or has a damaged character; check the mapping's encoding", v)
	}
	return string(v), nil
}

func (r *reader) currency(v []byte) (string, error) {
	if r.moneyText != "" && bytes.Equal(r.money[:len(r.moneyText)], v) {
		return r.moneyText, nil
	}
	if len(v) != 3 || bytes.ContainsFunc(v, func(c rune) bool { return (c < 'A' || c > 'Z') && (c < 'a' || c > 'z') }) {
		return "", fmt.Errorf("%q is not a three-letter currency code", v)
	}
	r.moneyText = strings.ToUpper(string(v))
	copy(r.money[:], v)
	return r.moneyText, nil
}

func integer(v []byte) (n int64, err error) {
	if len(v) == 0 || len(v) > 18 {
		return 0, fmt.Errorf("%q is not a number of at most 18 digits", v)
	}
	for _, c := range v {
		if c < '0' || c > '9' {
			return 0, fmt.Errorf("%q is not a number", v)
		}
		n = n*10 + int64(c-'0')
	}
	return n, nil
}

// state reads the line's type. If the mapping has a word for refunds, only such lines keep their refund number.
func (r *reader) state(v []byte, l *Line) error {
	meaning := translate(r.m.States, v)
	switch {
	case r.m.OwnOrders:
	case meaning == "":
		meaning = translate(defaultStates, v)
	case meaning == "other" && len(v) == 0: // the wildcard does not cover a missing value
		meaning = ""
	case meaning == "failed" && bytes.EqualFold(v, []byte("refund_failure")): // older Stripe mappings; the payment itself has not failed
		meaning = "refund_failed"
	}
	switch meaning {
	case "":
		return fmt.Errorf("%q is not listed in the mapping's states", v)
	case "ignore":
		r.row.ignored, l.Refund = true, ""
	case "dispute", "fee", "other":
		l.State = Paid
		l.Type = typesByMeaning[meaning]
		l.Refund = ""
	case "refund", "refund_failed":
		l.State = Paid
		switch {
		case l.Refund == "" && r.m.OwnOrders:
			return fmt.Errorf("%q marks a refund, but the line has no refund number", v)
		case l.Refund == "":
			l.Type = typesByMeaning[meaning]
		case meaning == "refund_failed" && l.Payment == "" && l.OrderNo == "":
			l.Type = FailedRefund
		case meaning == "refund_failed":
			l.State = Failed
			l.Returned = true
		}
	default:
		if l.State = stateNamed(meaning); l.State == Paid && l.Refund != "" && slices.Contains(slices.Collect(maps.Values(r.m.States)), "refund") {
			l.Refund = ""
		}
	}
	return nil
}

var defaultDirections = map[string]string{"debit": "debit", "D": "debit", "DR": "debit", "-": "debit", "credit": "credit", "C": "credit", "CR": "credit", "+": "credit"}

func (m *Mapping) direction(v []byte) (debit bool, err error) {
	meaning := translate(m.Directions, v)
	if meaning == "" {
		meaning = translate(defaultDirections, v)
	}
	if meaning == "" {
		return false, fmt.Errorf("%q is neither debit nor credit; add it to the mapping's directions", v)
	}
	return meaning == "debit", nil
}
