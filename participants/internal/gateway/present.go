package gateway

import (
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
)

// paymentView is a payment in a response. It omits the card token, and shows a pay URL only while it can be paid.
type paymentView struct {
	ID            string        `json:"id"`
	Merchant      string        `json:"merchant"`
	OrderNo       string        `json:"order_no"`
	State         state         `json:"state"`
	Reason        string        `json:"reason,omitempty"`
	Method        channel.Kind  `json:"method"`
	Amount        int64         `json:"amount"`
	Currency      string        `json:"currency"`
	Refunded      int64         `json:"refunded"`
	PayURL        string        `json:"pay_url,omitempty"`
	Created       time.Time     `json:"created"`
	Expires       time.Time     `json:"expires"`
	PaidAt        time.Time     `json:"paid_at,omitzero"`
	Risk          risk          `json:"risk"`
	Route         string        `json:"route,omitempty"`
	Terms         books.Terms   `json:"settlement"`
	Attempts      []attemptView `json:"attempts"`
	Legs          []books.Leg   `json:"legs,omitempty"`
	Refunds       []refundView  `json:"refunds,omitempty"`
	Notifications notices       `json:"notifications,omitempty"`
	TopUp         string        `json:"top_up,omitempty"`
	// Corrected is what reconciliation has added to the amount that the channel collected.
	Corrected int64 `json:"corrected,omitempty"`
}

type attemptView struct {
	Channel   string `json:"channel"`
	OrderID   string `json:"order_id"`
	State     state  `json:"state"`
	Reference string `json:"reference,omitempty"`
	Code      string `json:"code,omitempty"`
	Review    string `json:"review,omitempty"`
}

// refundView omits the record of calls to the channel.
type refundView struct {
	refundRequest
	ID         string      `json:"id"`
	State      state       `json:"state"`
	Code       string      `json:"code,omitempty"`
	Created    time.Time   `json:"created"`
	RefundedAt time.Time   `json:"refunded_at,omitzero"`
	Legs       []books.Leg `json:"legs,omitempty"`
	Review     string      `json:"review,omitempty"`
	Refusal    string      `json:"refusal,omitempty"`
}

func (r *refund) view() refundView {
	return refundView{r.refundRequest, r.ID, r.State, r.Code, r.Created, r.RefundedAt, r.Legs, r.Review, r.Refusal}
}

func (p *payment) view() paymentView {
	v := paymentView{
		ID: p.ID, Merchant: p.Merchant, OrderNo: p.Request.OrderNo, State: p.state(), Reason: p.Reason, Method: p.Request.Method,
		Amount: p.Request.Amount, Currency: p.Request.Currency, Refunded: p.refundTotal(refunded), Created: p.Created, Expires: p.Expires, PaidAt: p.PaidAt,
		Risk: p.Risk, Route: p.Route, Terms: p.Terms, Attempts: []attemptView{}, Legs: p.Legs, Notifications: p.Notices,
		TopUp: p.Request.TopUp, Corrected: p.corrected(),
	}
	if v.State == awaitingPayer {
		v.PayURL = p.last().PayURL
	}
	for _, a := range p.Attempts {
		v.Attempts = append(v.Attempts, attemptView{a.Channel, a.OrderID, a.State, a.Reference, a.Code, a.Review})
	}
	for _, r := range p.Refunds {
		v.Refunds = append(v.Refunds, r.view())
	}
	return v
}

// operatorView adds what a merchant does not see.
type operatorView struct {
	paymentView
	Resolutions []resolution `json:"resolutions,omitempty"`
	Adjustments []adjustment `json:"adjustments,omitempty"`
}
