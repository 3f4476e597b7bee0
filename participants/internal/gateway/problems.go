package gateway

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/lockstep-tx/lockstep/participants/internal/gateway/store"
	api "github.com/lockstep-tx/lockstep/participants/payment"
)

func problem(status int, kind, title, field, format string, args ...any) error {
	return &api.Problem{Type: "/problems/" + kind, Title: title, Status: status, Field: field, Detail: fmt.Sprintf(format, args...)}
}

func invalid(field, format string, args ...any) error {
	return problem(http.StatusBadRequest, "invalid", "The request is invalid; nothing was changed", field, format, args...)
}

func notFound(kind, id string) error {
	return problem(http.StatusNotFound, "not_found", "Not found", "", "%s %.100q does not exist", kind, id)
}

func isNotFound(err error) bool {
	found, ok := errors.AsType[*api.Problem](err)
	return ok && found.Status == http.StatusNotFound
}

func conflict(kind, field, format string, args ...any) error {
	return problem(http.StatusConflict, kind, "The request conflicts with an earlier one; nothing was changed", field, format, args...)
}

func refused(kind, field, format string, args ...any) error {
	return problem(http.StatusUnprocessableEntity, kind, "The request was refused; nothing was changed", field, format, args...)
}

func unavailable(format string, args ...any) error {
	return problem(http.StatusServiceUnavailable, "unavailable", "The outcome is not known yet; repeat the same request", "", format, args...)
}

// forOperator keeps an error's details.
func forOperator(err error) error {
	if errors.Is(err, store.ErrUnavailable) {
		return unavailable("%v", err)
	}
	return err
}

// forMerchant logs an internal error and hides its details, which can name addresses.
func (s *Service) forMerchant(r *http.Request, err error) error {
	if _, isProblem := errors.AsType[*api.Problem](err); isProblem || err == nil {
		return err
	}
	s.Log.Warn("a merchant's request failed", "route", r.Pattern, "err", err)
	return unavailable("a region or database is unavailable; the service's log has the cause")
}
