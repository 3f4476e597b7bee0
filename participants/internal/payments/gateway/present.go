package gateway

import (
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
)

// PaymentView is a payment in a response. It omits the card token, and shows a pay URL only while it can be paid.
type PaymentView struct {
	ID            string            `json:"id"`
	Merchant      string            `json:"merchant"`
	OrderNo       string            `json:"order_no"`
	State         State             `json:"state"`
	Reason        string            `json:"reason,omitempty"`
	Method        channel.Kind      `json:"method"`
	Amount        int64             `json:"amount"`
	Currency      string            `json:"currency"`
	Refunded      int64             `json:"refunded"`
	PayURL        string            `json:"pay_url,omitempty"`
	PayParams     channel.PayParams `json:"pay_params,omitzero"`
	Created       time.Time         `json:"created"`
	Expires       time.Time         `json:"expires"`
	PaidAt        time.Time         `json:"paid_at,omitzero"`
	Risk          riskCheck         `json:"risk"`
	Route         string            `json:"route,omitempty"`
	Terms         accounting.Terms  `json:"settlement"`
	Attempts      []attemptView     `json:"attempts"`
	Legs          []accounting.Leg  `json:"legs,omitempty"`
	Refunds       []RefundView      `json:"refunds,omitempty"`
	Notifications messages.Notices  `json:"notifications,omitempty"`
	TopUp         string            `json:"top_up,omitempty"`
	// Corrected is what reconciliation has added to the amount that the channel collected.
	Corrected int64 `json:"corrected,omitempty"`
	// Adjusted is the same for operators' adjustments, such as chargebacks.
	Adjusted   int64 `json:"adjusted,omitempty"`
	Refundable int64 `json:"refundable"`
	// Disputed is what open cases say that the channel has taken back. It is not refundable.
	Disputed int64 `json:"disputed,omitempty"`
}

type attemptView struct {
	Channel   string `json:"channel"`
	OrderID   string `json:"order_id"`
	State     State  `json:"state"`
	Reference string `json:"reference,omitempty"`
	Code      string `json:"code,omitempty"`
	Review    string `json:"review,omitempty"`
}

// RefundView omits the record of calls to the channel.
type RefundView struct {
	RefundRequest
	ID         string           `json:"id"`
	State      State            `json:"state"`
	Code       string           `json:"code,omitempty"`
	Created    time.Time        `json:"created"`
	RefundedAt time.Time        `json:"refunded_at,omitzero"`
	Legs       []accounting.Leg `json:"legs,omitempty"`
	Review     string           `json:"review,omitempty"`
	Refusal    string           `json:"refusal,omitempty"`
	Currency   string           `json:"currency"`
}

func (p *Payment) refundView(r *refund) RefundView {
	state, code := p.refundResult(r)
	return RefundView{r.RefundRequest, r.ID, state, code, r.Created, r.RefundedAt, r.Legs, r.Review, r.Refusal, p.Request.Currency}
}

// View returns the payment as its merchant sees it.
func (p *Payment) View() PaymentView {
	state, reason := p.result()
	v := PaymentView{
		ID: p.ID, Merchant: p.Merchant, OrderNo: p.Request.OrderNo, State: state, Reason: reason, Method: p.Request.Method,
		Amount: p.Request.Amount, Currency: p.Request.Currency, Refunded: p.refunded(), Created: p.Created, Expires: p.Expires, PaidAt: p.paidAt(),
		Risk: p.Risk, Route: p.Route, Terms: p.Terms, Attempts: []attemptView{}, Legs: p.Legs, Notifications: p.Notices,
		TopUp: p.Request.TopUp, Corrected: p.corrected(), Adjusted: p.adjustedTotal(), Refundable: p.refundable(), Disputed: p.verdict().Disputed,
	}
	if v.State == AwaitingPayer {
		v.PayURL = p.last().PayURL
		v.PayParams = p.last().PayParams
	}
	for _, a := range p.Attempts {
		v.Attempts = append(v.Attempts, attemptView{a.Channel, a.OrderID, a.State, a.Reference, a.Code, a.Review})
	}
	for _, r := range p.Refunds {
		v.Refunds = append(v.Refunds, p.refundView(r))
	}
	return v
}

// operatorView adds what a merchant does not see.
type operatorView struct {
	PaymentView
	Resolutions []resolution `json:"resolutions,omitempty"`
	Adjustments []adjustment `json:"adjustments,omitempty"`
}

// ForOperator returns the payment as operators see it.
func (p *Payment) ForOperator() any { return operatorView{p.View(), p.Resolutions, p.Adjustments} }
