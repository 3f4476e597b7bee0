package gateway

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/channel"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/tasks"
)

// This file lets an operator decide an order or refund whose channel gives no usable answer.
//
// A decision requires that the calls have stopped. Otherwise a repeat could move money after the operator has asked the channel.
// It goes through the same transitions as a channel's answer, in one versioned write, so only one of the two is posted.

// The actions of a resolution.
const (
	actionHold      = "hold"
	actionRetry     = "retry"
	actionSucceeded = "succeeded"
	actionFailed    = "failed"
)

const (
	heldByOperator = "held_by_operator"
	// maxResolutions bounds a payment's retries by operators, and so the size of its document.
	maxResolutions = 100
)

type resolutionRequest struct {
	Action string `json:"action"`
	Reason string `json:"reason"`
}

// resolution is one action of an operator.
type resolution struct {
	// Number is the order's or refund's at the channel.
	Number string `json:"number"`
	resolutionRequest
	By string    `json:"by"`
	At time.Time `json:"at"`
}

func (r resolution) author() accounting.Author {
	return accounting.Author{By: r.By, Reason: r.Reason, At: r.At}
}

// PostResolution serves POST /payments/{id}/resolve.
func (s *Service) PostResolution(r *http.Request) (any, error) {
	in, err := jsonapi.Decode[resolutionRequest](r.Body)
	if err != nil {
		return nil, err
	}
	if !slices.Contains([]string{actionHold, actionRetry, actionSucceeded, actionFailed}, in.Action) {
		return nil, problem.Invalid("action", "it must be hold, retry, succeeded or failed")
	}
	in.Reason = strings.TrimSpace(in.Reason)
	if err := problem.CheckText("reason", in.Reason, 1, 200); err != nil {
		return nil, err
	}
	match := StatementIDPattern.FindStringSubmatch(r.PathValue("id"))
	if match == nil {
		return nil, problem.Invalid("id", "give an attempt's order_id or a refund's id; GET /payments/ID shows them")
	}
	ctx, cancel := context.WithTimeout(r.Context(), store.RequestTimeout)
	defer cancel()
	c, err := s.Settings.Current(ctx)
	if err != nil {
		return nil, err
	}
	now := s.moment(c)
	act := resolution{Number: match[0], resolutionRequest: in, By: problem.OperatorOf(r), At: now.Time}
	p, changed, err := s.updatePayment(ctx, match[1], func(p *Payment) (accounting.Counters, error) { return p.resolve(act, now) })
	if err != nil {
		return nil, err
	}
	if changed {
		s.Log.Warn("an operator resolved a channel operation", "number", act.Number, "action", act.Action, "by", act.By, "reason", act.Reason)
	}
	return p.ForOperator(), nil
}

// InReview returns the numbers that wait for an operator.
func (p *Payment) InReview() (numbers []string) {
	if a := p.last(); a.Review != "" {
		numbers = append(numbers, a.OrderID)
	}
	for _, r := range p.Refunds {
		if r.Review != "" {
			numbers = append(numbers, r.ID)
		}
	}
	return numbers
}

// undecided returns the Review field of an order or refund that waits for its channel, or nil. r is nil for an order.
func (p *Payment) undecided(number string) (review *string, r *refund) {
	for _, r := range p.Refunds {
		if r.ID == number && r.State == Processing {
			return &r.Review, r
		}
	}
	if a := p.last(); a.OrderID == number && a.open() && a.State != Starting && p.State() == Processing {
		return &a.Review, nil
	}
	return nil, nil
}

// callsEnd returns when the tasks end that began before an operator's last hold.
func (p *Payment) callsEnd(number string) (end time.Time) {
	for _, old := range p.Resolutions {
		if old.Number == number && old.Action == actionHold {
			end = old.At.Add(tasks.Timeout)
		}
	}
	return end
}

// resolve applies an operator's action. A repeat changes nothing.
func (p *Payment) resolve(act resolution, now moment) (accounting.Counters, error) {
	review, r := p.undecided(act.Number)
	decides := act.Action == actionSucceeded || act.Action == actionFailed
	repeated := slices.ContainsFunc(p.Resolutions, func(old resolution) bool { return old.Number == act.Number && old.Action == act.Action })
	switch {
	case review == nil && decides && repeated:
		return nil, nil
	case review == nil:
		return nil, problem.Conflict("wrong_state", "", "%s is not waiting for its channel; see GET /payments/%s", act.Number, p.ID)
	case *review == "" && decides:
		return nil, problem.Conflict("wrong_state", "action", "the gateway is still calling the channel; send the action hold, and then ask the channel for the result")
	case decides && now.Before(p.callsEnd(act.Number)):
		return nil, problem.Conflict("wrong_state", "action", "a call may be running until %s; ask the channel after that", p.callsEnd(act.Number).Format(time.RFC3339))
	case *review == "" && act.Action == actionRetry, *review != "" && act.Action == actionHold:
		return nil, nil
	case act.Action == actionRetry && (len(p.Resolutions) >= maxResolutions || p.isFull()):
		return nil, problem.Conflict("wrong_state", "action", "the payment has had %d operator actions; only a decision is accepted", len(p.Resolutions))
	}
	p.Resolutions = append(p.Resolutions, act)
	*review = ""
	switch {
	case act.Action == actionHold:
		*review = heldByOperator
	case act.Action == actionRetry:
	case r != nil && act.Action == actionSucceeded:
		return p.refundAnswered(r, channel.Result{State: channel.Refunded, Time: r.Created}, now)
	case r != nil:
		return p.refundAnswered(r, channel.Result{State: channel.Declined, Code: reasonOperator}, now)
	case act.Action == actionSucceeded:
		return p.answered(channel.Result{State: channel.Paid, Amount: p.Request.Amount, Currency: p.Request.Currency, Time: p.last().Created}, now)
	default:
		a := p.last()
		a.State = Closed
		a.Code = cmp.Or(a.Code, reasonOperator)
		p.stop(reasonOperator, now.Time)
	}
	return nil, nil
}
