// Package jsonapi has the request and response handling that the reference services share.
package jsonapi

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"reflect"
	"time"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/branch"
	"github.com/lockstep-tx/lockstep/participants/internal/filters"
	"github.com/lockstep-tx/lockstep/participants/internal/jsonbody"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// WithStatus is a result with another status than 200.
type WithStatus struct {
	Status int
	Body   any
}

// Document is a result that is not JSON.
type Document struct {
	ContentType string
	Body        []byte
}

// Stream is a result that is written while it is read. A failure aborts the response, so that a part cannot pass for the whole.
type Stream struct {
	ContentType string
	Write       func(context.Context, io.Writer) error
}

func (s Stream) serve(w http.ResponseWriter, r *http.Request, log *slog.Logger) {
	w.Header().Set("Content-Type", s.ContentType)
	out := bufio.NewWriter(w)
	err := s.Write(r.Context(), out)
	if err == nil {
		err = out.Flush()
	}
	if err != nil {
		log.Warn("a response was cut off", "path", r.URL.Path, "err", err)
		panic(http.ErrAbortHandler)
	}
}

// Route answers with f's result as JSON, with 204 if it is nil, or with a problem.
func Route(log *slog.Logger, maxBodyBytes int64, f func(*http.Request) (any, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxBodyBytes)
		result, err := f(r)
		status, contentType := http.StatusOK, "application/json"
		if other, ok := result.(WithStatus); ok {
			status, result = other.Status, other.Body
		}
		switch {
		case err != nil:
			problem, ok := errors.AsType[*payment.Problem](err)
			if !ok && errors.Is(err, barrier.ErrUntrusted) {
				problem = payment.NewProblem("region_unavailable", "", err.Error())
			} else if !ok {
				problem = &payment.Problem{Type: "about:blank", Title: "The request failed", Status: http.StatusInternalServerError, Detail: err.Error()}
			}
			if problem.Status == http.StatusTooManyRequests {
				w.Header().Set("Retry-After", "1")
			}
			if problem.AwaitsRecovery {
				branch.ReportWaiting(r.Context())
			}
			status, contentType, result = problem.Status, "application/problem+json", problem
		case result == nil:
			w.WriteHeader(http.StatusNoContent)
			return
		}
		if stream, ok := result.(Stream); ok {
			stream.serve(w, r, log)
			return
		}
		if document, ok := result.(Document); ok {
			w.Header().Set("Content-Type", document.ContentType)
			w.Header().Set("Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'")
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(document.Body))
			return
		}
		w.Header().Set("Content-Type", contentType)
		w.WriteHeader(status)
		if err := json.NewEncoder(w).Encode(result); err != nil {
			log.Debug("could not send a response", "path", r.URL.Path, "err", err)
		}
	})
}

// CheckQuery returns a problem if a request has other query parameters than the known ones.
func CheckQuery(r *http.Request, known ...string) error {
	if parameter, err := filters.Check(r.URL.RawQuery, known...); err != nil {
		return payment.NewProblem("invalid", parameter, err.Error())
	}
	return nil
}

// List calls f only for a request that passes CheckQuery.
func List(f func(*http.Request) (any, error), known ...string) func(*http.Request) (any, error) {
	return func(r *http.Request) (any, error) {
		if err := CheckQuery(r, known...); err != nil {
			return nil, err
		}
		return f(r)
	}
}

// Decode reads exactly one JSON value and refuses unknown fields.
func Decode[T any](body io.Reader) (value T, err error) {
	err = DecodeInto(body, &value)
	return value, err
}

// DecodeInto is Decode for a value with defaults.
func DecodeInto(body io.Reader, value any) error {
	decoder := jsonbody.NewDecoder(body)
	decoder.DisallowUnknownFields()
	err := decoder.Decode(value)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return payment.NewProblem("invalid", wrong.Field, fmt.Sprintf("expected %s, not the JSON %.60s", typeName(wrong.Type), wrong.Value))
	}
	if errors.Is(err, io.EOF) {
		return payment.NewProblem("invalid", "", "the body is empty")
	}
	if err != nil {
		return payment.NewProblem("invalid", "", err.Error())
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return payment.NewProblem("invalid", "", "the body has data after its JSON value")
	}
	return nil
}

func typeName(t reflect.Type) string {
	switch kind := t.Kind(); {
	case kind == reflect.Struct, kind == reflect.Map:
		return "an object"
	case kind == reflect.Slice:
		return "an array"
	case kind >= reflect.Int && kind <= reflect.Uint64:
		return "a whole number"
	case kind == reflect.Float64:
		return "a number"
	default:
		return "a " + kind.String()
	}
}
