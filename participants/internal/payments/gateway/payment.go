package gateway

import (
	"slices"
	"strconv"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/history"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/messages"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/risk"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
)

// State is the state of a payment, an attempt or a refund.
type State string

// The states of a payment. The last four are final.
const (
	Challenged    State = "challenged"
	Processing    State = "processing"
	AwaitingPayer State = "awaiting_payer"
	Authorized    State = "authorized"
	Paid          State = "paid"
	Denied        State = "denied"
	Failed        State = "failed"
	Closed        State = "closed"
)

// An attempt also has these states, but is never challenged, processing or denied. A refund is processing, refunded or failed.
const (
	// Starting permits one call of Start, by the process that committed it.
	Starting  State = "starting"
	Capturing State = "capturing"
	// Closing ends only with the result of Close: a close that is in flight may return a payment that a query or callback reports.
	Closing  State = "closing"
	Refunded State = "refunded"
)

// Payment is the stored document of one order.
type Payment struct {
	ID       string         `json:"id"`
	Merchant string         `json:"merchant"`
	Request  paymentRequest `json:"request"`
	Created  time.Time      `json:"created"`
	Expires  time.Time      `json:"expires"`
	Risk     riskCheck      `json:"risk"`
	Route    string         `json:"route,omitempty"`
	// Channels are those that the route allowed when the payment was created.
	Channels []string         `json:"channels,omitempty"`
	Terms    accounting.Terms `json:"terms"`

	// Outcome is empty until the payment is final.
	Outcome State  `json:"outcome,omitempty"`
	Reason  string `json:"reason,omitempty"`
	// Capture is set when an authorization is to be captured. Stop is the reason to make no further attempt.
	Capture bool   `json:"capture,omitempty"`
	Stop    string `json:"stop,omitempty"`

	// Attempts has at most one open attempt, which is the last.
	Attempts []*attempt       `json:"attempts,omitempty"`
	PaidAt   time.Time        `json:"paid_at,omitzero"`
	Legs     []accounting.Leg `json:"legs,omitempty"`
	Refunds  []*refund        `json:"refunds,omitempty"`
	Notices  messages.Notices `json:"notices,omitempty"`
	// Resolutions is the audit of operators' decisions.
	Resolutions []resolution `json:"resolutions,omitempty"`

	// Claimant is the merchant's id in the balance API. It is empty for a payment from before the services were joined.
	Claimant    string       `json:"claimant,omitempty"`
	Adjustments []adjustment `json:"adjustments,omitempty"`
	// ClaimsBuyer marks a top-up that keeps its buyer from being closed. One from before data format 5 does not.
	ClaimsBuyer bool `json:"claims_buyer,omitempty"`
	// These require the balances' data format 6. Unrelated is core.Stake.Unrelated.
	Unrelated bool             `json:"unrelated,omitempty"`
	Adjusted  []adjustedAmount `json:"adjusted,omitempty"`
	// SealedCard replaces Request.CardToken if the service has a keyset; see cards.go.
	SealedCard []byte `json:"sealed_card,omitempty"`

	// history is stored in the account's counters. counters are those that it was read from; see decodePayment.
	history  history.Record
	counters map[string]int64
	// written is the version that this process has just committed, if any. The next step can start from it without a read.
	written store.Record
	// mayOverdraw is core.Stake.MayOverdraw for the next commit.
	mayOverdraw bool
	// chosen reports the result of Start to the router. It is set only in the copy whose commit permits that call.
	chosen func(error)
}

// riskCheck records the risk check.
type riskCheck struct {
	risk.Verdict
	SettingsVersion int64    `json:"settings_version"`
	Score           *float64 `json:"score,omitempty"`
	// Challenge is "open", "passed" or "failed", if the action was a challenge.
	Challenge string `json:"challenge,omitempty"`
}

const challengeOpen = "open"

// attempt is one order at one channel.
type attempt struct {
	Channel string    `json:"channel"`
	OrderID string    `json:"order_id"`
	State   State     `json:"state"`
	Created time.Time `json:"created"`
	// Takeover is when another process stops waiting for the result of Start.
	Takeover  time.Time         `json:"takeover,omitzero"`
	Reference string            `json:"reference,omitempty"`
	PayURL    string            `json:"pay_url,omitempty"`
	PayParams channel.PayParams `json:"pay_params,omitzero"`
	// Code says why the attempt is closing, closed or failed.
	Code string `json:"code,omitempty"`
	// Returned is when the channel gave back a payment that arrived during the close.
	Returned time.Time `json:"returned,omitzero"`
	Approval string    `json:"approval,omitempty"`
	// Abandoned means that the attempt began closing before any capture was permitted or any pay URL was shown.
	Abandoned bool `json:"abandoned,omitempty"`
	// Review says why the channel is no longer called. An operator must resolve the attempt.
	Review string `json:"review,omitempty"`
}

type refund struct {
	RefundRequest
	// ID is the refund's number at the channel.
	ID         string           `json:"id"`
	State      State            `json:"state"`
	Code       string           `json:"code,omitempty"`
	Created    time.Time        `json:"created"`
	RefundedAt time.Time        `json:"refunded_at,omitzero"`
	Legs       []accounting.Leg `json:"legs,omitempty"`
	// Reference and AcceptedAt are set once the channel has accepted the refund.
	Reference  string    `json:"reference,omitempty"`
	AcceptedAt time.Time `json:"accepted_at,omitzero"`
	// Requests counts the requests that may have reached the channel. CheckAt is the earliest time for the next call.
	Requests int       `json:"requests,omitempty"`
	CheckAt  time.Time `json:"check_at,omitzero"`
	// Refusal is a code that becomes final if the channel then knows no such refund.
	Refusal string `json:"refusal,omitempty"`
	// Attempt is the order that it returns, if that is not the collecting one. It requires the balances' data format 6.
	Attempt string `json:"attempt,omitempty"`
	// Review is like an attempt's.
	Review string `json:"review,omitempty"`
}

// active reports whether the channel is to be called.
func (r *refund) active() bool { return r.State == Processing && r.Review == "" }

// last returns the latest attempt, or an empty one.
func (p *Payment) last() *attempt {
	if len(p.Attempts) == 0 {
		return &attempt{}
	}
	return p.Attempts[len(p.Attempts)-1]
}

// open reports whether the channel has collected the order, or still might, without the payment knowing.
func (a *attempt) open() bool {
	return a.State != "" && a.State != Paid && a.State != Failed && a.State != Closed
}

// State returns the state without corrections; see result.
func (p *Payment) State() State {
	switch last := p.last().State; {
	case p.Outcome != "":
		return p.Outcome
	case p.Risk.Challenge == challengeOpen:
		return Challenged
	case last == AwaitingPayer && p.Stop == "", last == Authorized:
		return last
	}
	return Processing
}

// order returns what the channel knows about an attempt.
func (p *Payment) order(a *attempt) channel.Order {
	r := p.Request
	return channel.Order{
		ID: a.OrderID, Amount: r.Amount, Currency: r.Currency, Description: r.Description, OpenID: r.OpenID,
		Created: a.Created, Expires: p.Expires, Reference: a.Reference, Approval: a.Approval,
		Abandoned: a.Abandoned || a.Code == codeLostResponse, // Older releases recorded only the code.
	}
}

func (p *Payment) sale() accounting.Sale {
	return accounting.Sale{Channel: p.collecting().Channel, Currency: p.Request.Currency, Amount: p.Request.Amount, Terms: p.Terms, TopUp: p.Request.TopUp != ""}
}

// RefundTotal sums the refunds in the given states.
func (p *Payment) RefundTotal(states ...State) (total int64) {
	for _, r := range p.Refunds {
		if slices.Contains(states, r.State) {
			total += r.Amount
		}
	}
	return total
}

func (p *Payment) refundNumbered(number string) *refund {
	if i := slices.IndexFunc(p.Refunds, func(r *refund) bool { return r.RefundNo == number }); i >= 0 {
		return p.Refunds[i]
	}
	return nil
}

func (p *Payment) nextOrderID() string { return p.ID + "p" + strconv.Itoa(len(p.Attempts)+1) }

// resumeAfter leaves a step to the request that began it before the background worker joins in.
const resumeAfter = time.Second

// Due returns when it next needs background work, or the zero time.
func (p *Payment) Due(updated time.Time) time.Time {
	var next time.Time
	switch last := p.last(); {
	case slices.ContainsFunc(p.Refunds, (*refund).active):
		next = updated.Add(resumeAfter)
	case p.Outcome != "", last.Review != "":
	case last.State == Starting:
		next = last.Takeover
	case p.State() == Challenged, p.State() == Authorized:
		next = p.Expires
	default:
		next = updated.Add(resumeAfter)
	}
	return store.Earliest(next, p.Notices.Due())
}
