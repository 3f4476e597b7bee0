package shop

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonbody"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

const maxBodyBytes = 64 << 10

// route answers with f's result as JSON, with 204 if it is nil, or with a problem.
func (s *Service) route(f func(*http.Request) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxBodyBytes)
		result, err := f(r)
		switch {
		case err != nil:
			problem, ok := errors.AsType[*payment.Problem](err)
			if !ok {
				problem = &payment.Problem{Type: "about:blank", Title: "The request failed", Status: http.StatusInternalServerError, Detail: err.Error()}
			}
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(problem.Status)
			result = problem
		case result == nil:
			w.WriteHeader(http.StatusNoContent)
			return
		default:
			w.Header().Set("Content-Type", "application/json")
		}
		if err := json.NewEncoder(w).Encode(result); err != nil {
			s.log.Debug("could not send a response", "path", r.URL.Path, "err", err)
		}
	})
}

// post is route for a request with a JSON body.
func post[T any](s *Service, f func(context.Context, T) (any, error)) http.Handler {
	return s.route(func(r *http.Request) (any, error) {
		var body T
		decoder := jsonbody.NewDecoder(r.Body)
		decoder.DisallowUnknownFields()
		if err := decoder.Decode(&body); err != nil {
			return nil, invalid("", "%v", err)
		}
		if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
			return nil, invalid("", "the body has data after its JSON value")
		}
		return f(r.Context(), body)
	})
}
