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

// counterFeeVersion has the version of the merchant's settings that gave the fee. It is a counter for the same reason.
const counterFeeVersion = "fee_version"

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

func (p *Payment) entries(a store.Account) []accounting.Entry {
	if p.Request.TopUp != "" {
		return nil
	}
	return p.Postings(a)
}

// Postings is Entries that includes a top-up's. a is the payment's account.
func (p *Payment) Postings(a store.Account) (all []accounting.Entry) {
	add := func(id, kind, number string, r *refund, at time.Time, legs []accounting.Leg, count int64) *accounting.Entry {
		e := accounting.Entry{
			ID: id, Type: kind, Method: string(p.Request.Method), Payment: p.ID, OrderNo: p.Request.OrderNo, AtMS: at.UnixMilli(),
			Line: accounting.LineOf(legs, p.Terms.Currency, r != nil, count),
			Legs: legs, Merchant: cmp.Or(p.Claimant, p.Merchant), Buyer: p.Request.TopUp, Rate: p.Terms.Rate,
		}
		if r != nil {
			e.RefundNo, e.ChannelNo = r.RefundNo, r.ID
		} else {
			e.FeeVersion, e.ChannelNo = a.Counters[counterFeeVersion], p.collecting().OrderID
		}
		e.ChannelReference = p.collecting().Reference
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
		e.Author = made.author()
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
			e.Author = decided.author()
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
	p, err := decodePayment(a)
	if p == nil || err != nil {
		return nil, err
	}
	result, reason := p.result()
	in, state := p.Request, string(result)
	items := []listing.Item{{Account: account, AtMS: p.Created.UnixMilli(), Class: listing.ClassOf(string(in.Method), state), Merchant: p.Merchant, Buyer: in.Payer, Payment: &listing.Payment{
		ID: p.ID, Merchant: cmp.Or(p.Claimant, p.Merchant), OrderNo: in.OrderNo, Method: string(in.Method), State: state, Reason: reason, Buyer: in.Payer, TopUp: in.TopUp,
		Amount: in.Amount, Currency: in.Currency, Refunded: p.refunded(), Corrected: p.corrected(), Adjusted: p.adjustedTotal(), Created: p.Created, PaidAt: p.paidAt(), Channel: p.collecting().Channel,
	}}}
	for _, e := range p.entries(a) {
		items = append(items, listing.Item{Account: account, Name: e.ID, AtMS: e.PostedMS, Class: listing.Posted, Merchant: p.Merchant, Entry: &e})
	}
	for _, m := range p.topUpMovements() {
		m.Currency, m.Merchant, m.Payment, m.OrderNo = in.Currency, p.Claimant, p.ID, in.OrderNo
		items = append(items, listing.Item{Account: account, Name: m.ID, AtMS: m.At.UnixMilli(), Class: listing.Moved, Merchant: p.Merchant, Buyer: in.TopUp, Movement: &m})
	}
	for _, action := range p.actions() {
		action.Merchant, action.Buyer, action.Payment = p.Merchant, in.TopUp, p.ID
		items = append(items, listing.ItemOf(account, action))
	}
	return items, nil
}

// actions returns the payment's part of the audit trail.
func (p *Payment) actions() (all []accounting.Action) {
	for i, made := range p.Resolutions {
		all = append(all, accounting.Action{
			ID: fmt.Sprint(made.Number, "-", i+1), Type: "payment.resolved", Author: made.author(), Number: made.Number,
			Old: accounting.Values{"state": Processing}, New: accounting.Values{"action": made.Action},
		})
	}
	for _, made := range p.Adjustments {
		isPosted := made.Action == ActionBook
		all = append(all, accounting.Action{
			ID: made.eventID(), Type: "payment.corrected", Author: made.author(), Number: made.Number, Amount: made.Amount, Currency: p.Request.Currency,
			Old: accounting.Values{"posted": !isPosted}, New: accounting.Values{"posted": isPosted},
		})
	}
	return all
}

// topUpMovements add up to the Credit of the payment's stake, apart from Adjusted. Each adjustment lists its own.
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
		all = append(all, listing.Movement{ID: made.eventID(), Type: "top_up_correction", Amount: made.Amount, At: made.At, By: made.By, Reason: made.Reason})
	}
	return all
}
