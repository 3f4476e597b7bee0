package daily

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/books"
)

// This file names and orders the types of entry.

type label struct{ kind, text string }

// labels are in the order of the report's page.
var labels = []label{
	{"payment.paid", "Sales"}, {"payment.booked", "Sales booked from a statement"}, {"payment.reversed", "Sales reversed"},
	{"refund.refunded", "Refunds"}, {"refund.booked", "Refunds booked from a statement"}, {"refund.reversed", "Refunds reversed"},
	{"top_up.paid", "Top-ups"}, {"top_up.booked", "Top-ups booked from a statement"}, {"top_up.reversed", "Top-ups reversed"},
	{"top_up.refund.refunded", "Refunds of top-ups"}, {"top_up.refund.booked", "Refunds of top-ups booked from a statement"}, {"top_up.refund.reversed", "Refunds of top-ups reversed"},
	{"adjustment.chargeback", "Chargebacks"}, {"adjustment.correction", "Corrections"}, {"bank.remittance", "Remittances"},
	{"balance.opening", "Opening balances of buyers"}, {"balance.deposit", "Deposits"}, {"balance.withdrawal", "Withdrawals"}, {"balance.correction", "Corrections of balances"},
	{books.TypeSettled, "Payouts"}, {"bank.returned_payout", "Returned payouts"}, {"bank.repayment", "Repayments by merchants"}, {"bank.other", "Other entries of the bank"},
	{books.TypeOpening, "Brought forward"},
}

func rankOf(kind string) int {
	return slices.IndexFunc(labels, func(l label) bool { return l.kind == kind })
}

// typeOf tells the bank's movements from other adjustments. Their messages have the type of a correction, which receivers know.
func typeOf(e accounting.Entry) string {
	has := func(prefix string) bool {
		return slices.ContainsFunc(e.Legs, func(l accounting.Leg) bool { return strings.HasPrefix(l.Account, prefix) })
	}
	switch {
	case e.Type != "adjustment.correction":
		return e.Type
	case has(accounting.Payouts):
		return "bank.returned_payout"
	case !has(accounting.Bank):
		return e.Type
	case has("channel:"):
		return "bank.remittance"
	case has(accounting.Merchant):
		return "bank.repayment"
	}
	return "bank.other"
}

// pageRow is a movement, or without a Type the total of a channel.
type pageRow struct {
	Movement
	Label string
}

// PageRows groups the movements by channel, with sales first.
func (s *Sheet) PageRows() (rows []pageRow) {
	movements := slices.SortedFunc(slices.Values(s.Movements), func(a, b *Movement) int {
		return cmp.Or(cmp.Compare(cmp.Or(a.Channel, "\uffff"), cmp.Or(b.Channel, "\uffff")), cmp.Compare(rankOf(a.Type), rankOf(b.Type)))
	})
	var total Movement
	for i, m := range movements {
		text := m.Type
		if rank := rankOf(m.Type); rank >= 0 {
			text = labels[rank].text
		}
		rows = append(rows, pageRow{*m, text})
		total.Channel, total.Count, total.Amounts = m.Channel, total.Count+m.Count, total.plus(m.Amounts)
		if isLast := i+1 == len(movements) || movements[i+1].Channel != m.Channel; isLast && m.Channel != "" {
			rows, total = append(rows, pageRow{total, "Total"}), Movement{}
		}
	}
	return rows
}

func (a Amounts) plus(b Amounts) Amounts {
	return Amounts{
		a.Channels + b.Channels, a.Bank + b.Bank, a.Payouts + b.Payouts, a.Exchange + b.Exchange, a.BroughtForward + b.BroughtForward, a.Money + b.Money,
		a.Buyers + b.Buyers, a.Merchants + b.Merchants, a.Fees + b.Fees, a.Adjustments + b.Adjustments, a.Difference + b.Difference,
	}
}

// withSeparators groups the thousands of a text that starts with a decimal.
func withSeparators(text string) string {
	start := len(text) - len(strings.TrimPrefix(text, "-"))
	end := len(text) - len(strings.TrimLeft(text[start:], "0123456789"))
	for at := end - 3; at > start; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}
