package gateway

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/region/reconcile/channelfile"
	"github.com/lockstep-tx/lockstep/region/reconcile/dayend"
)

// The actions on a case.
const (
	ActionBook    = "book"
	ActionReverse = "reverse"
	ActionClose   = "close"
)

// adjustment corrects the posting of an order or refund that has ended otherwise at its channel. It calls no channel.
// It is part of the payment's document and there is one for each number, so no repeat and no second case posts it again.
type adjustment struct {
	resolution
	// Amount is the change to what the channel has collected. ListedAt is the time in the statement, for the action book.
	Amount   int64            `json:"amount"`
	ListedAt time.Time        `json:"listed_at,omitzero"`
	Legs     []accounting.Leg `json:"legs"`
}

func (a adjustment) eventID() string { return a.Number + "-" + a.Action }

func (p *Payment) adjustmentOf(number string) *adjustment {
	if i := slices.IndexFunc(p.Adjustments, func(a adjustment) bool { return a.Number == number }); i >= 0 {
		return &p.Adjustments[i]
	}
	return nil
}

func (p *Payment) corrected() (total int64) {
	for _, a := range p.Adjustments {
		total += a.Amount
	}
	return total
}

// overturned returns a problem if an adjustment has changed the payment's result.
func (p *Payment) overturned() error {
	switch wasPaid := p.Outcome == Paid; {
	case p.isCollected() && !wasPaid:
		return problem.Conflict("booked", "", "reconciliation found that the channel collected payment %s, and booked it; do not charge it again", p.ID)
	case wasPaid && !p.isCollected():
		return problem.Conflict("reversed", "", "reconciliation reversed payment %s, so nothing is charged; use a new order number to collect it", p.ID)
	}
	return nil
}

// refundOverturned is overturned for a refund.
func (p *Payment) refundOverturned(r *refund) error {
	switch a := p.adjustmentOf(r.ID); {
	case a == nil:
		return nil
	case a.Action == ActionBook:
		return problem.Conflict("booked", "refund_no", "reconciliation found that the channel paid refund %s, and booked it; do not pay it again", r.ID)
	}
	return problem.Conflict("reversed", "refund_no", "reconciliation reversed refund %s, so the payer has not received it", r.ID)
}

// RowOf returns the current row that a finding is about, or the zero row.
func (p *Payment) RowOf(f *dayend.Finding) OrderRow {
	for _, r := range p.orderRows(f.Channel) {
		if r.Key() == f.Key {
			return r
		}
	}
	return OrderRow{}
}

// ListedAsPaid reports whether the finding's statement line has paid exactly this row.
func (r OrderRow) ListedAsPaid(f *dayend.Finding) bool {
	comparesStates := f.Class == dayend.Short || f.Class == dayend.StateDiffers || f.Class == dayend.LostAnswer
	return comparesStates && f.Theirs != nil && f.Theirs.State == channelfile.Paid && f.Theirs.Amount == r.Amount && f.Theirs.Currency == r.Currency
}

// adjust books or reverses the row of a finding. A repeat changes nothing.
func (p *Payment) adjust(f *dayend.Finding, act resolution, now moment) (accounting.Counters, error) {
	row := p.RowOf(f)
	act.Number = cmp.Or(row.Refund, row.order)
	earlier := p.adjustmentOf(act.Number)
	wrong := func(why string) (accounting.Counters, error) {
		return nil, problem.Conflict("wrong_state", "action", "%s", why)
	}
	switch book := act.Action == ActionBook; {
	case earlier != nil && earlier.Action == act.Action:
		return nil, nil
	case earlier != nil:
		return wrong("the opposite correction was already made; end the case with POST /adjustments")
	case len(p.Adjusted) > 0: // It may be for the same difference.
		return wrong("the payment has an adjustment; close the case, or end it with POST /adjustments")
	case book && !row.ListedAsPaid(f):
		return wrong("only an order or refund of ours that the statement lists as paid, with our amount, can be booked; POST /adjustments corrects any other")
	case book && row.State == channelfile.Paid:
		return nil, nil
	case p.isOutdated(f):
		return wrong(outdatedCase)
	case book && row.State == channelfile.Open:
		act.Action = actionSucceeded
		return p.resolve(act, now)
	case book && row.Refund == "" && (p.Outcome == "" || p.Outcome == Paid || len(p.Adjustments) > 0):
		return wrong("another attempt has paid the order or may still pay it; post this money with POST /adjustments")
	case book:
		return p.post(adjustment{resolution: act, ListedAt: time.UnixMilli(f.Theirs.AtMS).UTC()}, f.Channel, 1, now)
	case row.State != channelfile.Paid || f.Class != dayend.Long && (f.Class != dayend.StateDiffers || row.ListedAsPaid(f)) || !p.HasPosted(row):
		return wrong("only a posting of ours that the statement does not list as paid can be reversed")
	case row.Refund == "" && p.RefundTotal(Processing, Refunded) != p.corrected():
		return wrong("the payment has refunds; resolve or reverse those first")
	}
	return p.post(adjustment{resolution: act}, f.Channel, -1, now)
}

// HasPosted is false for a row that a statement lists without a posting of ours: an accepted refund, or a payment returned by its close.
func (p *Payment) HasPosted(row OrderRow) bool {
	if row.Refund == "" {
		return p.Outcome == Paid && p.last().OrderID == row.order
	}
	return slices.ContainsFunc(p.Refunds, func(r *refund) bool { return r.ID == row.Refund && r.State == Refunded })
}

// post adds an adjustment with the posting of its order or refund, multiplied by sign.
func (p *Payment) post(a adjustment, channelName string, sign int64, now moment) (_ accounting.Counters, err error) {
	sale := p.sale()
	sale.Channel = channelName
	verb := map[string]string{ActionBook: "booked", ActionReverse: "reversed"}[a.Action]
	e := p.event("payment."+verb, a.eventID())
	a.Amount = sign * sale.Amount
	_, original := sale.Paid(now.day)
	if i := slices.IndexFunc(p.Refunds, func(r *refund) bool { return r.ID == a.Number }); i >= 0 {
		r := p.Refunds[i]
		e.Type, e.RefundNo, e.Amount = "refund."+verb, r.RefundNo, r.Amount
		a.Amount = -sign * r.Amount
		others := p.returned() + min(0, sign*r.Amount)
		if _, original, err = sale.Refunded(now.day, others, r.Amount); err != nil {
			return nil, err
		}
	}
	posting := accounting.Counters{}
	posting.Add(original, sign)
	a.Legs = posting.Legs()
	e.Reason = "reconciliation"
	p.Adjustments = append(p.Adjustments, a)
	p.Notices.Add(e, now.Time)
	return posting, nil
}

// PaymentOf returns the id of the payment that a finding is about, or "".
func PaymentOf(f *dayend.Finding) string {
	order, _, _ := strings.Cut(f.Key, "/")
	if match := orderIDPattern.FindStringSubmatch(order); match != nil && f.Kind != channelfile.Bill {
		return match[1]
	}
	return ""
}

// Adjust books or reverses the order or refund of a finding. A repeat changes nothing.
func (s *Service) Adjust(ctx context.Context, f *dayend.Finding, action, reason, by string) error {
	if PaymentOf(f) == "" {
		return problem.Conflict("wrong_state", "action", "the case is not about one of this service's orders, so close it or end it with POST /adjustments")
	}
	c, err := s.Settings.Current(ctx)
	if err != nil {
		return err
	}
	now := s.moment(c)
	act := resolution{resolutionRequest: resolutionRequest{action, reason}, By: by, At: now.Time}
	if day, err := time.Parse("20060102", f.Day); err == nil { // A correction is settled with its day, if that is still open.
		now.day = day.Format(time.DateOnly)
	}
	recordsDebts, err := s.Balances.IsAudited(ctx)
	if err != nil {
		return err
	}
	_, changed, err := s.updatePayment(ctx, PaymentOf(f), func(p *Payment) (accounting.Counters, error) {
		p.mayOverdraw = recordsDebts
		return p.adjust(f, act, now)
	})
	if changed {
		s.Log.Warn("reconciliation corrected a payment", "number", f.Key, "action", act.Action, "by", act.By, "reason", act.Reason)
	}
	return err
}
