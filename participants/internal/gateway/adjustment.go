package gateway

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// The actions on a case.
const (
	actionBook    = "book"
	actionReverse = "reverse"
	actionClose   = "close"
)

// adjustment corrects the posting of an order or refund that has ended otherwise at its channel. It calls no channel.
// It is part of the payment's document and there is one for each number, so no repeat and no second case posts it again.
type adjustment struct {
	resolution
	// Amount is the change to what the channel has collected. ListedAt is the time in the statement, for the action book.
	Amount   int64       `json:"amount"`
	ListedAt time.Time   `json:"listed_at,omitzero"`
	Legs     []books.Leg `json:"legs"`
}

func (a adjustment) eventID() string { return a.Number + "-" + a.Action }

func (p *payment) adjustmentOf(number string) *adjustment {
	if i := slices.IndexFunc(p.Adjustments, func(a adjustment) bool { return a.Number == number }); i >= 0 {
		return &p.Adjustments[i]
	}
	return nil
}

func (p *payment) corrected() (total int64) {
	for _, a := range p.Adjustments {
		total += a.Amount
	}
	return total
}

// rowOf returns the current row that a finding is about, or the zero row.
func (p *payment) rowOf(f *dayend.Finding) orderRow {
	for _, r := range p.orderRows(f.Channel) {
		if r.key() == f.Key {
			return r
		}
	}
	return orderRow{}
}

// listedAsPaid reports whether the finding's statement line has paid exactly this row.
func (r orderRow) listedAsPaid(f *dayend.Finding) bool {
	comparesStates := f.Class == dayend.Short || f.Class == dayend.StateDiffers || f.Class == dayend.LostAnswer
	return comparesStates && f.Theirs != nil && f.Theirs.State == channelfile.Paid && f.Theirs.Amount == r.amount && f.Theirs.Currency == r.currency
}

// adjust books or reverses the row of a finding. A repeat changes nothing.
func (p *payment) adjust(f *dayend.Finding, act resolution, now moment) (books.Counters, error) {
	row := p.rowOf(f)
	act.Number = cmp.Or(row.refund, row.order)
	earlier := p.adjustmentOf(act.Number)
	wrong := func(why string) (books.Counters, error) { return nil, conflict("wrong_state", "action", "%s", why) }
	switch book := act.Action == actionBook; {
	case earlier != nil && earlier.Action == act.Action:
		return nil, nil
	case earlier != nil:
		return wrong("the opposite correction was already made")
	case book && !row.listedAsPaid(f):
		return wrong("only an order or refund of ours that the statement lists as paid, with our amount, can be booked")
	case book && row.state == channelfile.Paid:
		return nil, nil
	case book && row.state == channelfile.Open:
		act.Action = actionSucceeded
		return p.resolve(act, now)
	case book && row.refund == "" && (p.Outcome == "" || p.Outcome == paid || len(p.Adjustments) > 0):
		return wrong("another attempt has paid the order or may still pay it; return this money at the channel, and close the case")
	case book:
		return p.post(adjustment{resolution: act, ListedAt: time.UnixMilli(f.Theirs.AtMS).UTC()}, f.Channel, 1, now)
	case row.state != channelfile.Paid || f.Class != dayend.Long && (f.Class != dayend.StateDiffers || row.listedAsPaid(f)) || !p.hasPosted(row):
		return wrong("only a posting of ours that the statement does not list as paid can be reversed")
	case row.refund == "" && p.refundTotal(processing, refunded) != p.corrected():
		return wrong("the payment has refunds; resolve or reverse those first")
	}
	return p.post(adjustment{resolution: act}, f.Channel, -1, now)
}

// hasPosted is false for a row that a statement lists without a posting of ours: an accepted refund, or a payment returned by its close.
func (p *payment) hasPosted(row orderRow) bool {
	if row.refund == "" {
		return p.Outcome == paid && p.last().OrderID == row.order
	}
	return slices.ContainsFunc(p.Refunds, func(r *refund) bool { return r.ID == row.refund && r.State == refunded })
}

// post adds an adjustment with the posting of its order or refund, multiplied by sign.
func (p *payment) post(a adjustment, channelName string, sign int64, now moment) (_ books.Counters, err error) {
	sale := p.sale()
	sale.Channel = channelName
	verb := map[string]string{actionBook: "booked", actionReverse: "reversed"}[a.Action]
	e := p.event("payment."+verb, a.eventID())
	a.Amount = sign * sale.Amount
	_, original := sale.Paid(now.day)
	if i := slices.IndexFunc(p.Refunds, func(r *refund) bool { return r.ID == a.Number }); i >= 0 {
		r := p.Refunds[i]
		e.Type, e.RefundNo, e.Amount = "refund."+verb, r.RefundNo, r.Amount
		a.Amount = -sign * r.Amount
		others := p.refundTotal(refunded) - p.corrected() + min(0, sign*r.Amount)
		if _, original, err = sale.Refunded(now.day, others, r.Amount); err != nil {
			return nil, err
		}
	}
	posting := books.Counters{}
	posting.Add(original, sign)
	a.Legs = posting.Legs()
	e.Reason = "reconciliation"
	p.Adjustments = append(p.Adjustments, a)
	p.Notices.add(e, now.Time)
	return posting, nil
}
