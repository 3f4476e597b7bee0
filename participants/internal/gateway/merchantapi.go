package gateway

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"io"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/books"
	"github.com/lockstep-tx/lockstep/participants/internal/gateway/signing"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
)

const (
	maxMerchantBody = 16 << 10
	// requestWait is how long a request waits for its channel before it is answered with 202.
	requestWait    = 8 * time.Second
	requestTimeout = 20 * time.Second
)

// caller is an authenticated merchant.
type caller struct {
	id string
	*merchant
}

// PublicHandler serves merchants and channels. Every request that reads or changes a payment must be signed.
func (s *Service) PublicHandler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /v1/payments", s.signed(s.postPayment))
	mux.Handle("GET /v1/payments", s.signed(s.getPayment))
	mux.Handle("GET /v1/payments/{id}", s.signed(s.getPayment))
	mux.Handle("POST /v1/payments/{id}/challenge", s.signed(s.postChallenge))
	mux.Handle("POST /v1/payments/{id}/capture", s.signed(s.postCapture))
	mux.Handle("POST /v1/payments/{id}/close", s.signed(s.postClose))
	mux.Handle("POST /v1/payments/{id}/refunds", s.signed(s.postRefund))
	mux.Handle("GET /v1/settlements/{cycle}", s.signed(func(r *http.Request, from caller) (any, error) {
		return s.getSettlement(r, from.id)
	}))
	mux.Handle("GET /v1/signing-key", jsonapi.Route(s.Log, 0, func(*http.Request) (any, error) {
		text, err := signing.PublicKeyText(s.SigningKey())
		return map[string]string{"public_key": text}, err
	}))
	mux.HandleFunc("POST /channels/{name}/callback", s.callback)
	mux.Handle("GET /healthz", s.health())
	return s.Participant.Observe(mux, s.store.Ping)
}

func (s *Service) health() http.Handler {
	return jsonapi.Route(s.Log, 0, func(*http.Request) (any, error) { return "ok", nil })
}

func withStatus(status int, body any) jsonapi.WithStatus {
	return jsonapi.WithStatus{Status: status, Body: body}
}

func (s *Service) signed(f func(*http.Request, caller) (any, error)) http.Handler {
	return jsonapi.Route(s.Log, maxMerchantBody, func(r *http.Request) (result any, err error) {
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		r = r.WithContext(ctx)
		from, err := s.authenticate(r)
		if err == nil {
			result, err = f(r, from)
		}
		return result, s.forMerchant(r, err)
	})
}

func (s *Service) authenticate(r *http.Request) (from caller, err error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return from, invalid("", "the body is incomplete or has more than %d bytes", maxMerchantBody)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	unauthenticated := func(cause any) error {
		return problem(http.StatusUnauthorized, "unauthenticated", "The request is not correctly signed", "", "%v", cause)
	}
	if from.id = r.Header.Get(signing.HeaderMerchant); !merchantPattern.MatchString(from.id) {
		return from, unauthenticated(signing.HeaderMerchant + " must be the merchant's id")
	}
	if from.merchant, err = s.merchants.get(r.Context(), s, merchantAccount(from.id)); err != nil {
		return from, err
	}
	var keys []ed25519.PublicKey
	if from.merchant != nil {
		keys = from.keys
	}
	if err := signing.Verify(keys, r, body, time.Now()); err != nil {
		return from, unauthenticated(err)
	}
	return from, nil
}

// advance drives a payment for up to requestWait and returns its state then.
func (s *Service) advance(ctx context.Context, p *payment) (*payment, error) {
	if p.Outcome != "" && p.refundTotal(processing) == 0 {
		return p, nil
	}
	var ended *payment
	done := s.start(ctx, paymentAccount(p.ID), func(ctx context.Context) (err error) {
		ended, err = s.drive(ctx, p, false)
		return err
	})
	select {
	case <-done:
		if ended != nil {
			return ended, nil
		}
	case <-time.After(requestWait):
	}
	return s.ownPayment(ctx, p.Merchant, p.ID)
}

// ownPayment answers for another merchant's payment as for a missing one. An operator passes no merchant.
func (s *Service) ownPayment(ctx context.Context, merchant, id string) (*payment, error) {
	if paymentAccount(id) == "" {
		return nil, notFound("payment", id)
	}
	p, a, err := load[*payment](ctx, s, paymentAccount(id))
	switch {
	case err != nil:
		return nil, err
	case p == nil && a.Pending > 0:
		return nil, unavailable("the payment is being created")
	case p == nil, merchant != "" && p.Merchant != merchant:
		return nil, notFound("payment", id)
	}
	return p, nil
}

// answer returns 200 only if the payment is in the wanted state, and 202 while it may still get there.
func answer(p *payment, want state, err error) (any, error) {
	switch {
	case err != nil:
		return nil, err
	case p.Outcome == want:
		return p.view(), nil
	case p.Outcome == "":
		return withStatus(http.StatusAccepted, p.view()), nil
	}
	return withStatus(http.StatusUnprocessableEntity, p.view()), nil
}

// act changes the payment in the path, and then advances it.
func (s *Service) act(r *http.Request, from caller, edit func(*payment) error) (*payment, error) {
	id := r.PathValue("id")
	if paymentAccount(id) == "" {
		return nil, notFound("payment", id)
	}
	p, _, err := s.updatePayment(r.Context(), id, func(p *payment) (books.Counters, error) {
		if p.Merchant != from.id {
			return nil, notFound("payment", id)
		}
		return nil, edit(p)
	})
	if err != nil {
		return nil, err
	}
	return s.advance(r.Context(), p)
}

func (s *Service) postPayment(r *http.Request, from caller) (any, error) {
	in, err := jsonapi.Decode[paymentRequest](r.Body)
	if err != nil {
		return nil, err
	}
	p, err := s.create(r.Context(), from, in)
	if err == nil {
		p, err = s.advance(r.Context(), p)
	}
	return answer(p, paid, err)
}

func (s *Service) getPayment(r *http.Request, from caller) (any, error) {
	id := r.PathValue("id")
	if id == "" {
		orderNo := r.URL.Query().Get("order_no")
		if err := checkText("order_no", orderNo, 1, 64); err != nil {
			return nil, err
		}
		id = paymentID(from.id, orderNo)
	}
	p, err := s.ownPayment(r.Context(), from.id, id)
	if isNotFound(err) || err == nil && r.PathValue("id") == "" && !p.stake().Claimed && p.Claimant != "" {
		if other, err := s.balancePayment(r, from); !isNotFound(err) {
			return other, err
		}
	}
	if err != nil {
		return nil, err
	}
	return p.view(), nil
}

func (s *Service) postChallenge(r *http.Request, from caller) (any, error) {
	in, err := jsonapi.Decode[struct {
		Passed *bool `json:"passed"`
	}](r.Body)
	if err != nil {
		return nil, err
	} else if in.Passed == nil {
		return nil, invalid("passed", "it must be true or false")
	}
	p, err := s.act(r, from, func(p *payment) error { return p.completeChallenge(*in.Passed, s.clock()) })
	return answer(p, paid, err)
}

func (s *Service) postCapture(r *http.Request, from caller) (any, error) {
	if err := noFields(r); err != nil {
		return nil, err
	}
	p, err := s.act(r, from, func(p *payment) error { return p.requestCapture(s.clock()) })
	return answer(p, paid, err)
}

func (s *Service) postClose(r *http.Request, from caller) (any, error) {
	if err := noFields(r); err != nil {
		return nil, err
	}
	p, err := s.act(r, from, func(p *payment) error { p.stop(reasonMerchant, s.clock()); return nil })
	switch {
	case err != nil:
		return nil, err
	case p.Outcome == paid:
		return nil, conflict("already_paid", "", "the payment is paid; refund it instead")
	case p.Outcome != "": // It ended unpaid in some way.
		return p.view(), nil
	}
	return answer(p, closed, nil)
}

// noFields refuses a body with fields. Ignoring an amount would capture more than the merchant asked for.
func noFields(r *http.Request) error {
	body, err := io.ReadAll(r.Body)
	if err == nil && len(bytes.TrimSpace(body)) > 0 {
		_, err = jsonapi.Decode[struct{}](bytes.NewReader(body))
	}
	return err
}

func (s *Service) postRefund(r *http.Request, from caller) (any, error) {
	in, err := jsonapi.Decode[refundRequest](r.Body)
	if err != nil {
		return nil, err
	}
	if paymentAccount(r.PathValue("id")) == "" {
		return s.refundBalance(r, from, in)
	}
	p, err := s.act(r, from, func(p *payment) error {
		if p.Request.TopUp != "" {
			return refused("top_up", "", "a merchant's signature cannot debit a buyer; refund a top-up at the private address")
		}
		return p.requestRefund(in, s.clock())
	})
	return answerRefund(p, in, err)
}

var refundStatus = map[state]int{refunded: http.StatusOK, processing: http.StatusAccepted, failed: http.StatusUnprocessableEntity}

func answerRefund(p *payment, in refundRequest, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	result := p.refundNumbered(in.RefundNo)
	if result == nil {
		return nil, unavailable("the refund is not visible yet")
	}
	return withStatus(refundStatus[result.State], result.view()), nil
}
