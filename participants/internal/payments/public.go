package payments

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/gateway"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/openapi"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/problem"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/settings"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/signing"
	"github.com/lockstep-tx/lockstep/participants/internal/payments/store"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

const maxMerchantBody = 16 << 10

// forMerchant logs an internal error and hides its details, which can name addresses.
func (s *Service) forMerchant(r *http.Request, err error) error {
	if _, isProblem := errors.AsType[*api.Problem](err); isProblem || err == nil {
		return err
	}
	s.Log.Warn("a merchant's request failed", "route", r.Pattern, "err", err)
	return problem.Unavailable("a region or database is unavailable; the service's log has the cause")
}

// PublicHandler serves merchants and channels. Every request that reads or changes a payment must be signed.
func (s *Service) PublicHandler() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /v1/payments", s.metrics.observe(operationPayment, methodOfPayment, s.signed(s.gateway.PostPayment)))
	mux.Handle("GET /v1/payments", s.signed(s.getOwnPayments))
	mux.Handle("GET /v1/payments/{id}", s.signed(s.getPayment))
	mux.Handle("POST /v1/payments/{id}/challenge", s.signed(s.gateway.PostChallenge))
	mux.Handle("POST /v1/payments/{id}/capture", s.signed(s.gateway.PostCapture))
	mux.Handle("POST /v1/payments/{id}/close", s.signed(s.gateway.PostClose))
	mux.Handle("POST /v1/payments/{id}/refunds", s.metrics.observe(operationRefund, methodOfRefund, s.signed(s.postRefund)))
	mux.Handle("GET /v1/balance", s.signed(s.getOwnBalance))
	mux.Handle("GET /v1/settlements", s.signed(forCaller(s.getSettlements)))
	mux.Handle("GET /v1/settlements/{cycle}", s.signed(forCaller(s.books.GetSettlement)))
	if s.Balances != nil {
		mux.Handle("GET /v1/settlements/{cycle}/entries", s.signed(forCaller(s.books.GetEntries)))
	}
	mux.Handle("GET /v1/signing-key", jsonapi.Route(s.Log, 0, s.getSigningKey))
	mux.Handle("GET /v1/openapi.json", jsonapi.Route(s.Log, 0, func(*http.Request) (any, error) { return openapi.Merchant() }))
	mux.HandleFunc("POST /channels/{name}/callback", s.gateway.Callback)
	mux.Handle("GET /healthz", s.health())
	return s.participant.Observe(mux, s.store.Ping)
}

func (s *Service) getSigningKey(*http.Request) (any, error) {
	keys := s.signingKeys()
	if keys.Current == nil {
		return nil, problem.New(http.StatusNotFound, "not_found", "Not found", "", "the service runs without --signing-key")
	}
	text, err := signing.PublicKeyText(keys.Current)
	answer := map[string]string{"public_key": text}
	if err == nil && keys.Next != nil {
		answer["next_public_key"], err = signing.PublicKeyText(keys.Next)
	}
	return answer, err
}

func (s *Service) health() http.Handler {
	return jsonapi.Route(s.Log, 0, func(*http.Request) (any, error) { return "ok", nil })
}

func (s *Service) signed(f func(*http.Request, gateway.Caller) (any, error)) http.Handler {
	return jsonapi.Route(s.Log, maxMerchantBody, func(r *http.Request) (result any, err error) {
		ctx, cancel := context.WithTimeout(r.Context(), store.RequestTimeout)
		defer cancel()
		r = r.WithContext(ctx)
		from, err := s.authenticate(r)
		if err == nil { // Only the merchant itself can use up its allowance.
			err = s.limits.take(allowance{from.ID, signedRequests}, from.Merchant, s.store.Now())
		}
		if err == nil {
			result, err = f(r, from)
		}
		return result, s.forMerchant(r, whenListed(err))
	})
}

func (s *Service) authenticate(r *http.Request) (from gateway.Caller, err error) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return from, problem.Invalid("", "the body is incomplete or has more than %d bytes", maxMerchantBody)
	}
	r.Body = io.NopCloser(bytes.NewReader(body))
	unauthenticated := func(cause any) error {
		return problem.New(http.StatusUnauthorized, "unauthenticated", "The request is not correctly signed", "", "%v", cause)
	}
	if from.ID = r.Header.Get(signing.HeaderMerchant); !settings.MerchantPattern.MatchString(from.ID) {
		return from, unauthenticated(signing.HeaderMerchant + " must be the merchant's id")
	}
	if from.Merchant, err = s.Settings.Merchant(r.Context(), from.ID); err != nil {
		return from, err
	}
	var keys []crypto.PublicKey
	if from.Merchant != nil {
		keys = from.Keys()
	}
	if err := signing.Verify(keys, r, body, time.Now()); err != nil {
		return from, unauthenticated(err)
	}
	return from, nil
}

func (s *Service) getPayment(r *http.Request, from gateway.Caller) (any, error) {
	id := r.PathValue("id")
	if id == "" {
		orderNo := r.URL.Query().Get("order_no")
		if err := cmp.Or(jsonapi.CheckQuery(r, "order_no"), problem.CheckText("order_no", orderNo, 1, 64)); err != nil {
			return nil, err
		}
		id = gateway.PaymentID(from.ID, orderNo)
	}
	p, err := s.gateway.OwnPayment(r.Context(), from.ID, id)
	if problem.IsNotFound(err) || err == nil && r.PathValue("id") == "" && p.HasReleasedOrder() {
		if other, err := s.balancePayment(r, from); !problem.IsNotFound(err) {
			return other, err
		}
	}
	if err != nil {
		return nil, err
	}
	return p.View(), nil
}

func (s *Service) postRefund(r *http.Request, from gateway.Caller) (any, error) {
	if gateway.PaymentAccount(r.PathValue("id")) == "" {
		return s.refundBalance(r, from)
	}
	return s.gateway.PostRefund(r, from)
}
