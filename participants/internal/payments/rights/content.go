package rights

import (
	"bytes"
	"io"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonbody"
)

// byContent has the routes whose right depends on the query or the body.
var byContent = map[string]func(*http.Request) anyOf{
	"GET /v1/payments":           toList,
	"GET /payments":              toList,
	"POST /accounts":             byBody(toOpen),
	"POST /accounts/deposits":    byBody(toChangeBalance),
	"POST /accounts/withdrawals": byBody(toChangeBalance),
	"POST /day-end/cases/{id}":   byBody(toEndCase),
}

// toList lets a checkout look up an order, but not list all payments.
func toList(r *http.Request) anyOf {
	if r.URL.Query().Get("order_no") != "" {
		return anyOf{Read, Pay}
	}
	return anyOf{Read}
}

// content has the fields on which a right depends.
type content struct {
	Kind    string `json:"kind"`
	Balance int64  `json:"balance"`
	For     string `json:"for"`
}

func toOpen(c content) anyOf {
	switch {
	case c.Kind == "merchant":
		return anyOf{Configure}
	case c.Kind == "buyer" && c.Balance == 0:
		return anyOf{Pay, Money}
	}
	return toChangeBalance(c)
}

// toChangeBalance treats everything but stock as money.
func toChangeBalance(c content) anyOf {
	if c.Kind == "article" {
		return anyOf{Pay, Configure}
	}
	return anyOf{Money}
}

// toEndCase keeps an operator from putting another person's name into the audit trail.
func toEndCase(c content) anyOf {
	if c.For != "" {
		return nil
	}
	return anyOf{Money}
}

const maxBodyBytes = 64 << 10

// byBody uses the handlers' decoder, so both read every spelling of a field alike. If that fails, the handler gets the error
// instead of the body, and can only answer 400.
func byBody(need func(content) anyOf) func(*http.Request) anyOf {
	return func(r *http.Request) anyOf {
		var body bytes.Buffer
		var c content
		if err := jsonbody.NewDecoder(io.TeeReader(http.MaxBytesReader(nil, r.Body, maxBodyBytes), &body)).Decode(&c); err != nil {
			r.Body = io.NopCloser(unreadable{err})
			return everyRight
		}
		r.Body = io.NopCloser(&body)
		return need(c)
	}
}

type unreadable struct{ err error }

func (u unreadable) Read([]byte) (int, error) { return 0, u.err }
