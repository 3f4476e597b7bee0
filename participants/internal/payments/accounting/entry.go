package accounting

import (
	"maps"
	"strings"
)

// This file has the single postings behind a statement's lines.

// Entry is a payment, refund or correction in a merchant's book.
type Entry struct {
	// ID and Type are those of its message.
	ID, Type                           string
	Method, Payment, OrderNo, RefundNo string
	AtMS                               int64
	// Line is what it adds to a statement.
	Line Line

	// Day is the business day of the posting. Older releases did not record it. It is then empty, and probably that of DayMS,
	// or else that of OtherDayMS.
	Day               string
	DayMS, OtherDayMS int64
	// PostedMS and LatestMS bound the time at which the posting was submitted.
	PostedMS, LatestMS int64
	// Tracked means that the book counts it as unbooked until it is in a batch; see Unbooked.
	Tracked bool
	// Batched means that a batch has posted it. A channel payment posts by itself.
	Batched bool

	Legs []Leg
	// Number is the client's number of a deposit, withdrawal, transfer or adjustment, or the cycle of a payout.
	Merchant, Buyer, Number string
	// ChannelNo is our number at the channel, and ChannelReference the channel's own for the order.
	Rate, ChannelNo, ChannelReference string
	// FeeVersion is the version of the merchant's settings that gave the fee, or 0.
	FeeVersion int64
	// Author is empty unless it is a manual step. Case is the case that it has ended, if that was about the bank's statement.
	Author Author
	Case   string
}

// ReportedMS returns the time that decides its daily report. A correction counts when it is made, so it changes no earlier report.
func (e Entry) ReportedMS() int64 {
	if e.Batched {
		return e.DayMS
	}
	return e.PostedMS
}

// Channel returns the entry's channel, Balance, or "".
func (e Entry) Channel() string {
	for _, l := range e.Legs {
		if name, isChannel := strings.CutPrefix(l.Account, "channel:"); isChannel {
			return name
		}
	}
	return e.Method
}

// LineOf returns what the legs of a channel's payment or refund add to a statement. count is -1 if they reverse it.
func LineOf(legs []Leg, settlementCurrency string, isRefund bool, count int64) Line {
	l := Line{SettlementCurrency: settlementCurrency}
	var collected int64
	for _, leg := range legs {
		switch channel, isChannel := strings.CutPrefix(leg.Account, "channel:"); {
		case isChannel:
			l.Channel, l.Currency, collected = channel, leg.Currency, -leg.Amount
		case leg.Account == Merchant:
			l.Net = leg.Amount
		case leg.Account == Fees:
			l.Fees = leg.Amount
		}
	}
	if isRefund {
		l.Refunds, l.RefundAmount, l.Refunded = count, -collected, -l.Net
	} else {
		l.Payments, l.Amount, l.Gross = count, collected, l.Net+l.Fees
	}
	return l
}

// Empty returns the line without its counts and amounts.
func (l Line) Empty() Line {
	return Line{Channel: l.Channel, Currency: l.Currency, SettlementCurrency: l.SettlementCurrency}
}

// Plus adds a multiple of another line's counts and amounts.
func (l Line) Plus(other Line, times int64) Line {
	l.Payments += other.Payments * times
	l.Refunds += other.Refunds * times
	l.Amount += other.Amount * times
	l.RefundAmount += other.RefundAmount * times
	l.Gross += other.Gross * times
	l.Fees += other.Fees * times
	l.Refunded += other.Refunded * times
	l.Net += other.Net * times
	return l
}

// Day returns the business day of a posting, or "" if it is not settled.
func (c Counters) Day() string {
	for name := range c {
		if parts := strings.Split(name, "|"); parts[0] == "open" {
			return parts[1]
		}
	}
	return ""
}

// A channel payment posts to the book at once, and reaches a batch later. In between, the book has a copy of its open counters:
//
//	unbooked|DAY|CHANNEL|CURRENCY|SETTLEMENT CURRENCY|COLUMN
//	unbooked|DAY|unknown                                       an older release's batch has left that day's copies behind
//
// The copies only choose which open postings an early settlement leaves to the next cycle, so a wrong one creates or loses no money.

// Unbooked returns the copy of the entry's open counters.
func (e Entry) Unbooked() Counters {
	l, c := e.Line, Counters{}
	for column, n := range map[string]int64{
		"payments": l.Payments, "refunds": l.Refunds, "amount": l.Amount, "refund_amount": l.RefundAmount, "gross": l.Gross, "fees": l.Fees, "refunded": l.Refunded,
	} {
		if n != 0 {
			c[key("unbooked", e.Day, l.Channel, l.Currency, l.SettlementCurrency, column)] = n
		}
	}
	return c
}

// DistrustUnbooked returns the change that marks the days of a book's copies as unknown.
func (c Counters) DistrustUnbooked() Counters {
	change := Counters{}
	for name := range c {
		if parts := strings.Split(name, "|"); parts[0] == "unbooked" {
			change[key("unbooked", parts[1], "unknown")] = 1
		}
	}
	return change
}

// WithoutUnbooked returns the book without a day's open postings that are in no batch. If those are unknown, it returns the whole book.
func (c Counters) WithoutUnbooked(day string) (_ Counters, known bool) {
	if c[key("unbooked", day, "unknown")] != 0 {
		return c, false
	}
	booked := maps.Clone(c)
	for name, n := range c {
		if rest, isCopy := strings.CutPrefix(name, key("unbooked", day, "")); isCopy {
			booked[key("open", day, rest)] -= n
		}
	}
	maps.DeleteFunc(booked, func(_ string, n int64) bool { return n == 0 })
	return booked, true
}
