package channelfile

import (
	"errors"
	"fmt"
)

// LineType tells payments and refunds from other movements of money. Its values are stored.
type LineType byte

// The line types.
const (
	// Ordinary is a payment, refund or entry with our reference.
	Ordinary LineType = iota
	// SharedReference is a bank entry without an end-to-end id. Unrelated entries may have the same reference.
	SharedReference
	// Unreferenced is a payment or entry without a reference.
	Unreferenced
	// UnnumberedRefund is a refund without our refund number, and FailedRefund the return of one.
	UnnumberedRefund
	FailedRefund
	// Dispute is a dispute, a chargeback or the reversal of one.
	Dispute
	Fee
	// Adjustment is any other movement of money.
	Adjustment
)

// Matchable reports whether a line of this type can match one of our records.
func (t LineType) Matchable() bool { return t <= SharedReference }

// typesByMeaning are the meanings in a mapping's states that give a line its type.
var typesByMeaning = map[string]LineType{"refund": UnnumberedRefund, "refund_failed": FailedRefund, "dispute": Dispute, "fee": Fee, "other": Adjustment}

// defaultStates apply to words that a statement's mapping does not list.
var defaultStates = map[string]string{"dispute*": "dispute", "chargeback*": "dispute", "fee": "fee"}

func (l *Line) isRefund() bool { return l.Refund != "" || l.Type == UnnumberedRefund }

// classify derives a line's type and direction, and makes its amount positive.
func (r *reader) classify(l *Line) error {
	if r.m.Kind == Bill {
		if l.Amount < 0 && !r.m.Has("direction") {
			l.Debit = true
			l.Amount = -l.Amount
		}
		if l.Transfer == "" {
			l.Type = Unreferenced
		}
		return nil
	}
	if r.m.Kind != Business {
		return nil
	}
	unnamed := l.Payment == "" && (l.Merchant == "" || l.OrderNo == "")
	switch outgoing := l.Amount < 0 || l.Debit; {
	case unnamed && (r.m.OwnOrders || l.State != Paid && !outgoing):
		return errors.New("order_no: the line names no order")
	case r.m.OwnOrders || l.Type != Ordinary:
	case unnamed && l.Refund != "" && l.State == Paid:
		l.Type = UnnumberedRefund
	case outgoing && (unnamed || l.Refund == "" && l.State == Paid):
		l.Type = Adjustment
	case unnamed:
		l.Type = Unreferenced
	}
	if l.Type != Ordinary {
		l.State = Paid
		l.Debit = l.Debit || l.Amount < 0 || l.Type == UnnumberedRefund
	}
	if l.Type != Ordinary || l.Refund != "" {
		l.Amount = max(l.Amount, -l.Amount)
	}
	return nil
}

// secondAmount reads the columns that replace the amount on some lines.
func (r *reader) secondAmount(name string, v []byte, l *Line) (err error) {
	if len(v) == 0 {
		return nil
	}
	switch name {
	case "order_currency":
		r.row.orderCurrency, err = r.currency(v)
		return err
	case "order_amount":
		if r.row.orderCurrency == "" {
			return errors.New("the line has no order_currency")
		}
		r.row.orderAmount, err = r.minor(v, r.row.orderCurrency)
		return err
	}
	if name != "debit_amount" && (l.Type == Ordinary || l.Amount != 0) {
		return nil
	}
	if name == "net_currency" {
		l.Currency, err = r.currency(v)
		return err
	}
	n, err := r.minor(v, l.Currency)
	if err != nil || n == 0 {
		return err
	}
	if l.Amount != 0 {
		return errors.New("the line has both a credit and a debit amount")
	}
	l.Amount = max(n, -n)
	l.Debit = name != "net_credit"
	r.row.inRefundColumn = name == "refund_amount"
	return nil
}

// convert turns the amount as written into minor units of the order's currency.
func (r *reader) convert(l *Line) (err error) {
	if n := r.row.orderAmount; n != 0 {
		n = max(n, -n)
		if l.Amount < 0 { // a failed payment that the channel has taken back
			n = -n
		}
		l.Amount = n
		l.Currency = r.row.orderCurrency
	}
	if r.m.Amount == "hundredths" {
		if l.Amount, err = plainDecimal(withDecimals(l.Amount, 2), l.Currency); err != nil {
			return fmt.Errorf("amount: %w", err)
		}
	}
	return nil
}
