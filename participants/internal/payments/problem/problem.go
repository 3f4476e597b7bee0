// Package problem has the errors and checks that the HTTP routes of channel payments, books, messages and day end share.
package problem

import (
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/lockstep-tx/lockstep/participants/internal/jsonapi"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

// New returns an RFC 9457 problem. field may be empty.
func New(status int, kind, title, field, format string, args ...any) error {
	return &api.Problem{Type: "/problems/" + kind, Title: title, Status: status, Field: field, Detail: fmt.Sprintf(format, args...)}
}

// Invalid is a 400.
func Invalid(field, format string, args ...any) error {
	return New(http.StatusBadRequest, "invalid", "The request is invalid; nothing was changed", field, format, args...)
}

// NotFound is a 404.
func NotFound(kind, id string) error {
	return New(http.StatusNotFound, "not_found", "Not found", "", "%s %.100q does not exist", kind, id)
}

// IsNotFound reports whether err is a 404.
func IsNotFound(err error) bool {
	found, ok := errors.AsType[*api.Problem](err)
	return ok && found.Status == http.StatusNotFound
}

// Conflict is a 409.
func Conflict(kind, field, format string, args ...any) error {
	return New(http.StatusConflict, kind, "The request conflicts with an earlier one; nothing was changed", field, format, args...)
}

// Refused is a 422.
func Refused(kind, field, format string, args ...any) error {
	return New(http.StatusUnprocessableEntity, kind, "The request was refused; nothing was changed", field, format, args...)
}

// Unavailable is a 503.
func Unavailable(format string, args ...any) error {
	return New(http.StatusServiceUnavailable, "unavailable", "The outcome is not known yet; repeat the same request", "", format, args...)
}

// CheckText refuses a text with a wrong length or control characters.
func CheckText(field, text string, minBytes, maxBytes int) error {
	if len(text) < minBytes || len(text) > maxBytes || strings.ContainsFunc(text, unicode.IsControl) {
		return Invalid(field, "it must have %d to %d bytes and no control characters", minBytes, maxBytes)
	}
	return nil
}

// CheckDay refuses anything but a date such as 2026-11-20.
func CheckDay(field, day string) error {
	if _, err := time.Parse(time.DateOnly, day); err != nil {
		return Invalid(field, "it must be a day such as 2026-11-20")
	}
	return nil
}

// WithStatus gives an answer another status than 200.
func WithStatus(status int, body any) jsonapi.WithStatus {
	return jsonapi.WithStatus{Status: status, Body: body}
}
