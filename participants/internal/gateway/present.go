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
	Refunds       []*refund     `json:"refunds,omitempty"`
	Notifications notices       `json:"notifications,omitempty"`
}

type attemptView struct {
	Channel   string `json:"channel"`
	OrderID   string `json:"order_id"`
	State     state  `json:"state"`
	Reference string `json:"reference,omitempty"`
	Code      string `json:"code,omitempty"`
	Review    string `json:"review,omitempty"`
}

func (p *payment) view() paymentView {
	v := paymentView{
		ID: p.ID, Merchant: p.Merchant, OrderNo: p.Request.OrderNo, State: p.state(), Reason: p.Reason, Method: p.Request.Method,
		Amount: p.Request.Amount, Currency: p.Request.Currency, Refunded: p.refundTotal(refunded), Created: p.Created, Expires: p.Expires, PaidAt: p.PaidAt,
		Risk: p.Risk, Route: p.Route, Terms: p.Terms, Attempts: []attemptView{}, Legs: p.Legs, Refunds: p.Refunds, Notifications: p.Notices,
	}
	if v.State == awaitingPayer {
		v.PayURL = p.last().PayURL
	}
	for _, a := range p.Attempts {
		v.Attempts = append(v.Attempts, attemptView{a.Channel, a.OrderID, a.State, a.Reference, a.Code, a.Review})
	}
	return v
}

// operatorView adds what a merchant does not see.
type operatorView struct {
	paymentView
	Resolutions []resolution `json:"resolutions,omitempty"`
}
