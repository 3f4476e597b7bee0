package gateway

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/listing"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// This file derives a stored payment's entries in its merchant's book, and its items in the lists.

// A counter of the payment's account records each posting as posted|ID|DAY|MILLISECONDS. It cannot be a field of the document:
// an older release would drop that, and then take an edit that changed nothing for its own commit.
const postedPrefix = "posted|"

// learnedWithin bounds how long after a channel's time an older release is assumed to have posted the result.
const learnedWithin = 3 * time.Hour

// recordPosting returns the counters that record the payment's newest posting, and adds the copy that the book keeps until its batch.
// Each posting adds one notice, which has its id.
func (p *Payment) recordPosting(posting accounting.Counters, atMS int64) map[string]int64 {
	if posting.Day() == "" {
		return nil
	}
	id := p.Notices[len(p.Notices)-1].Event.ID
	record := map[string]int64{fmt.Sprint(postedPrefix, id, "|", posting.Day(), "|", atMS): 1}
	for _, e := range p.entries(store.Account{Counters: record}) {
		if e.Tracked {
			posting.Add(e.Unbooked(), 1)
		}
	}
	return record
}

// Entries returns the entries of a stored payment. A top-up has none.
func Entries(a store.Account) ([]accounting.Entry, error) {
	p, err := store.Decode[Payment](a)
	return p.entries(a), err
}

func (p *Payment) entries(a store.Account) (all []accounting.Entry) {
	if p.Request.TopUp != "" {
		return nil
	}
	add := func(id, kind, number string, r *refund, at time.Time, legs []accounting.Leg, count int64) *accounting.Entry {
		e := accounting.Entry{
			ID: id, Type: kind, Method: string(p.Request.Method), Payment: p.ID, OrderNo: p.Request.OrderNo, AtMS: at.UnixMilli(),
			Line: accounting.LineOf(legs, p.Terms.Currency, r != nil, count),
		}
		if r != nil {
			e.RefundNo = r.RefundNo
		}
		p.estimateTimes(&e, number, a.UpdatedMS)
		all = append(all, e)
		return &all[len(all)-1]
	}
	refunds := map[string]*refund{}
	if len(p.Legs) > 0 {
		add(p.ID, messages.TypePaid, p.last().OrderID, nil, p.PaidAt, p.Legs, 1)
	}
	for _, r := range p.Refunds {
		if refunds[r.ID] = r; len(r.Legs) > 0 {
			add(r.ID, messages.TypeRefunded, r.ID, r, r.RefundedAt, r.Legs, 1)
		}
	}
	for _, made := range p.Adjustments {
		subject, verb, count, listedAt := "payment", ".booked", int64(1), cmp.Or(made.ListedAt, p.PaidAt)
		if r := refunds[made.Number]; r != nil {
			subject, listedAt = "refund", cmp.Or(made.ListedAt, r.RefundedAt)
		}
		if made.Action == ActionReverse {
			verb, count = ".reversed", -1
		}
		e := add(made.eventID(), subject+verb, "", refunds[made.Number], made.At, made.Legs, count)
		e.DayMS, e.OtherDayMS, e.LatestMS = listedAt.UnixMilli(), e.AtMS, e.PostedMS
	}
	for i := range all {
		p.applyRecord(&all[i], a.Counters)
	}
	return all
}

// estimateTimes is for a posting without a record. A channel's time precedes it, and the document's last change follows it.
func (p *Payment) estimateTimes(e *accounting.Entry, number string, updatedMS int64) {
	e.PostedMS = min(max(e.AtMS, p.Created.UnixMilli()), updatedMS)
	e.LatestMS = min(e.PostedMS+learnedWithin.Milliseconds(), updatedMS)
	e.DayMS, e.OtherDayMS = e.PostedMS, e.LatestMS
	for _, decided := range p.Resolutions {
		if decided.Number == number && decided.Action == actionSucceeded { // Day end posts it on the statement's day, and an operator on that of the decision.
			e.PostedMS, e.LatestMS = decided.At.UnixMilli(), decided.At.UnixMilli()
			e.DayMS, e.OtherDayMS = e.PostedMS, e.AtMS
		}
	}
}

// applyRecord takes the earliest record. There are several only if a version was written twice.
func (p *Payment) applyRecord(e *accounting.Entry, counters map[string]int64) {
	var first string
	for name := range counters {
		if rest, found := strings.CutPrefix(name, postedPrefix+e.ID+"|"); found && (first == "" || rest < first) {
			first = rest
		}
	}
	day, text, _ := strings.Cut(first, "|")
	if ms, err := strconv.ParseInt(text, 10, 64); err == nil {
		e.Day, e.PostedMS, e.LatestMS, e.Tracked = day, ms, ms, p.Claimant != ""
	}
}

// Items returns what a stored payment lists.
func Items(account string, a store.Account) ([]listing.Item, error) {
	p, err := store.Decode[*Payment](a)
	if p == nil || err != nil {
		return nil, err
	}
	in, state := p.Request, string(p.State())
	items := []listing.Item{{Account: account, AtMS: p.Created.UnixMilli(), Class: listing.ClassOf(string(in.Method), state), Merchant: p.Merchant, Buyer: in.Payer, Payment: &listing.Payment{
		ID: p.ID, Merchant: cmp.Or(p.Claimant, p.Merchant), OrderNo: in.OrderNo, Method: string(in.Method), State: state, Reason: p.Reason, Buyer: in.Payer, TopUp: in.TopUp,
		Amount: in.Amount, Currency: in.Currency, Refunded: p.RefundTotal(Refunded), Corrected: p.corrected(), Created: p.Created, PaidAt: p.PaidAt, Channel: p.last().Channel,
	}}}
	for _, e := range p.entries(a) {
		items = append(items, listing.Item{Account: account, Name: e.ID, AtMS: e.PostedMS, Class: listing.Posted, Merchant: p.Merchant, Entry: &e})
	}
	for _, m := range p.topUpMovements() {
		m.Currency, m.Merchant, m.Payment, m.OrderNo = in.Currency, p.Claimant, p.ID, in.OrderNo
		items = append(items, listing.Item{Account: account, Name: m.ID, AtMS: m.At.UnixMilli(), Class: listing.Moved, Merchant: p.Merchant, Buyer: in.TopUp, Movement: &m})
	}
	return items, nil
}

// topUpMovements add up to the Credit of the payment's stake.
func (p *Payment) topUpMovements() (all []listing.Movement) {
	if p.Request.TopUp == "" {
		return nil
	}
	if p.Outcome == Paid {
		at := p.PaidAt
		if at.Before(p.Created) { // A channel's time has only seconds.
			at = p.Created
		}
		all = append(all, listing.Movement{ID: p.ID, Type: "top_up", Amount: p.Request.Amount, At: at})
	}
	for _, r := range p.Refunds {
		if r.State != Failed {
			all = append(all, listing.Movement{ID: r.ID, Type: "top_up_refund", Amount: -r.Amount, At: r.Created, Number: r.RefundNo})
		}
	}
	for _, made := range p.Adjustments {
		all = append(all, listing.Movement{ID: made.eventID(), Type: "top_up_correction", Amount: made.Amount, At: made.At})
	}
	return all
}
