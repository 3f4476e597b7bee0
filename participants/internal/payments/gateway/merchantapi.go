package gateway

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/accounting"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/refundlimit"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
)

const (
	// RequestWait is how long a request waits for its channel before it is answered with 202.
	RequestWait = 8 * time.Second
)

// Caller is an authenticated merchant.
type Caller struct {
	ID string
	*settings.Merchant
}

func errDisabled() error {
	return problem.Refused("merchant_disabled", "", "the merchant may not create or collect payments")
}

// advance drives a payment for up to RequestWait and returns its state then.
func (s *Service) advance(ctx context.Context, p *Payment) (*Payment, error) {
	if p.Outcome != "" && p.RefundTotal(Processing) == 0 {
		return p, nil
	}
	var ended *Payment
	done := s.Tasks.Start(ctx, PaymentAccount(p.ID), func(ctx context.Context) (err error) {
		ended, err = s.driveForRequest(ctx, p)
		return err
	})
	select {
	case <-done:
		if ended != nil {
			return ended, nil
		}
	case <-time.After(RequestWait):
	}
	return s.OwnPayment(ctx, p.Merchant, p.ID)
}

// OwnPayment answers for another merchant's payment as for a missing one. An operator passes no merchant.
func (s *Service) OwnPayment(ctx context.Context, merchant, id string) (*Payment, error) {
	if PaymentAccount(id) == "" {
		return nil, problem.NotFound("payment", id)
	}
	p, a, err := s.loadPayment(ctx, PaymentAccount(id))
	switch {
	case err != nil:
		return nil, err
	case p == nil && a.Pending > 0:
		return nil, problem.Unavailable("the payment is being created")
	case p == nil, merchant != "" && p.Merchant != merchant:
		return nil, problem.NotFound("payment", id)
	}
	return p, nil
}

// answer returns 200 only if the payment is in the wanted state, and 202 while it may still get there.
func answer(p *Payment, want State, err error) (any, error) {
	switch {
	case err != nil:
		return nil, err
	case p.overturned() != nil:
		return nil, p.overturned()
	case p.Outcome == want:
		return p.View(), nil
	case p.Outcome == "":
		return problem.WithStatus(http.StatusAccepted, p.View()), nil
	}
	return problem.WithStatus(http.StatusUnprocessableEntity, p.View()), nil
}

// act changes the payment in the path, and then advances it.
func (s *Service) act(r *http.Request, from Caller, edit func(*Payment) error) (*Payment, error) {
	id := r.PathValue("id")
	if PaymentAccount(id) == "" {
		return nil, problem.NotFound("payment", id)
	}
	p, _, err := s.updatePayment(r.Context(), id, func(p *Payment) (accounting.Counters, error) {
		if p.Merchant != from.ID {
			return nil, problem.NotFound("payment", id)
		}
		return nil, edit(p)
	})
	if err != nil {
		return nil, err
	}
	return s.advance(r.Context(), p)
}

// PostPayment creates a payment, or finds it again, and drives it.
func (s *Service) PostPayment(r *http.Request, from Caller) (any, error) {
	in, err := decodeRequest(r.Body)
	if err != nil {
		return nil, err
	}
	p, err := s.create(r.Context(), from, in)
	if err == nil {
		p, err = s.advance(r.Context(), p)
	}
	return answer(p, Paid, err)
}

// PostChallenge takes the result of a challenge.
func (s *Service) PostChallenge(r *http.Request, from Caller) (any, error) {
	in, err := jsonapi.Decode[struct {
		Passed *bool `json:"passed"`
	}](r.Body)
	if err != nil {
		return nil, err
	} else if in.Passed == nil {
		return nil, problem.Invalid("passed", "it must be true or false")
	}
	p, err := s.act(r, from, func(p *Payment) error {
		if from.Disabled && *in.Passed && p.State() == Challenged {
			return errDisabled()
		}
		return p.completeChallenge(*in.Passed, s.Store.Clock())
	})
	return answer(p, Paid, err)
}

// PostCapture captures an authorized payment.
func (s *Service) PostCapture(r *http.Request, from Caller) (any, error) {
	if err := noFields(r); err != nil {
		return nil, err
	}
	p, err := s.act(r, from, func(p *Payment) error {
		if from.Disabled && p.State() == Authorized {
			return errDisabled()
		}
		return p.requestCapture(s.Store.Clock())
	})
	return answer(p, Paid, err)
}

// PostClose ends an unpaid payment.
func (s *Service) PostClose(r *http.Request, from Caller) (any, error) {
	if err := noFields(r); err != nil {
		return nil, err
	}
	p, err := s.act(r, from, func(p *Payment) error { p.stop(reasonMerchant, s.Store.Clock()); return nil })
	switch {
	case err != nil:
		return nil, err
	case p.overturned() != nil:
		return nil, p.overturned()
	case p.Outcome == Paid:
		return nil, problem.Conflict("already_paid", "", "the payment is paid; refund it instead")
	case p.Outcome != "": // It ended unpaid in some way.
		return p.View(), nil
	}
	return answer(p, Closed, nil)
}

// noFields refuses a body with fields. Ignoring an amount would capture more than the merchant asked for.
func noFields(r *http.Request) error {
	body, err := io.ReadAll(r.Body)
	if err == nil && len(bytes.TrimSpace(body)) > 0 {
		_, err = jsonapi.Decode[struct{}](bytes.NewReader(body))
	}
	return err
}

// PostRefund takes a merchant's refund.
func (s *Service) PostRefund(r *http.Request, from Caller) (any, error) {
	in, err := jsonapi.Decode[RefundRequest](r.Body)
	if err != nil {
		return nil, err
	}
	p, err := s.act(r, from, func(p *Payment) error {
		if p.Request.TopUp != "" {
			return problem.Refused("top_up", "", "a merchant's signature cannot debit a buyer; refund a top-up at the private address")
		}
		return s.requestRefund(r.Context(), p, in)
	})
	return answerRefund(p, in, err)
}

func (s *Service) requestRefund(ctx context.Context, p *Payment, in RefundRequest) error {
	source, _ := p.refundSource(in.Amount)
	switch name := p.attemptNumbered(source).Channel; {
	case p.refundNumbered(in.RefundNo) != nil, !p.isCollected():
	case s.Channels[name] == nil:
		return problem.Unavailable("no refund was started, because channel %s is missing from this process's channels file", name)
	case p.isCorrected(): // An older process would post it without the correction.
		if err := s.Balances.RequireAudited(ctx, "the refund of a corrected payment"); err != nil {
			return err
		}
	}
	isNew := p.refundNumbered(in.RefundNo) == nil
	if err := p.requestRefund(in, s.Store.Clock()); err != nil || !isNew || s.LimitRefund == nil || p.Request.TopUp != "" {
		return err
	}
	legs, _, err := p.sale().Refunded("", p.returned(), in.Amount)
	if err != nil {
		return err
	}
	debit := accounting.LineOf(legs, p.Terms.Currency, true, 1).Refunded
	return s.LimitRefund(ctx, p.Merchant, refundlimit.Refund{Payment: p.ID, Number: in.RefundNo, Amount: debit, Currency: p.Terms.Currency})
}

// RefundStatus is the HTTP status for each state of a refund.
var RefundStatus = map[State]int{Refunded: http.StatusOK, Processing: http.StatusAccepted, Failed: http.StatusUnprocessableEntity}

func answerRefund(p *Payment, in RefundRequest, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	result := p.refundNumbered(in.RefundNo)
	if result == nil {
		return nil, problem.Unavailable("the refund is not visible yet")
	}
	if err := p.refundOverturned(result); err != nil {
		return nil, err
	}
	return problem.WithStatus(RefundStatus[result.State], p.refundView(result)), nil
}
