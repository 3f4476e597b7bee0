package shop

import (
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// refusal is the reason why an account refuses a try. It names a problem of the API.
type refusal string

const (
	// errBusy is a temporary conflict. The request reads the accounts again and starts over.
	errBusy             refusal = "busy"
	errDuplicateOrder   refusal = "duplicate_order"
	errDuplicateRefund  refusal = "duplicate_refund"
	errReversed         refusal = "reversed"
	errNotPaid          refusal = "not_paid"
	errAccountExists    refusal = "account_exists"
	errAccountNotEmpty  refusal = "account_not_empty"
	errDuplicateDeposit refusal = "duplicate_deposit"
)

func (r refusal) Error() string { return "reason=" + string(r) + ";" }

// notYet is errBusy with the problem to report if the caller's time is over.
type notYet struct{ error }

func (notYet) Is(target error) bool { return target == errBusy }
func (e notYet) Unwrap() error      { return e.error }

var refusalPattern = regexp.MustCompile(`reason=([a-z_]+);`)

// abortReason interprets the coordinator's reason for an abort. business is false if another attempt may succeed.
func abortReason(text string) (reason refusal, business bool) {
	// These two texts can quote a user's id, so they are recognized first.
	switch {
	case strings.HasPrefix(text, "Timeout"):
		return "timed_out", false
	case strings.Contains(text, "account_at_risk"):
		return "account_at_risk", false
	}
	if match := refusalPattern.FindStringSubmatch(text); match != nil {
		return refusal(match[1]), refusal(match[1]) != errBusy
	}
	return "aborted", false
}

// accountConflicts are the problems of the account routes.
var accountConflicts = map[refusal]string{
	errAccountExists:    "The account was opened with another balance or currency",
	errAccountNotEmpty:  "The account has a balance or open transactions",
	errDuplicateDeposit: "The deposit number was used with another amount",
}

// asProblem converts a refusal of an operation on the account id. It returns other errors unchanged.
func asProblem(err error, id string) error {
	reason, ok := errors.AsType[refusal](err)
	switch {
	case errors.Is(err, barrier.ErrUntrusted) && !retryable(err):
		return payment.NewProblem("region_unavailable", "", err.Error())
	case !ok:
		return err
	case reason == errBusy:
		return inDoubt("an account is in use by another transaction, or is moving to another region")
	case accountConflicts[reason] != "":
		return &payment.Problem{Type: "/problems/" + string(reason), Title: accountConflicts[reason], Status: http.StatusConflict}
	}
	problem := payment.NewProblem(string(reason), "", "")
	if kind, ref, _ := splitID(id); kind == kindOrder {
		problem.Ref = paymentPrefix + ref
	}
	return problem
}

func invalid(field, format string, args ...any) error {
	return payment.NewProblem("invalid", field, fmt.Sprintf(format, args...))
}

func inDoubt(format string, args ...any) error {
	return payment.NewProblem("in_doubt", "", fmt.Sprintf(format, args...))
}

// retryable reports whether err is a problem that says nothing about the outcome.
func retryable(err error) bool {
	problem, ok := errors.AsType[*payment.Problem](err)
	return ok && problem.Status == http.StatusServiceUnavailable
}

// addressPattern matches internal addresses, which are not shown to API clients.
var addressPattern = regexp.MustCompile(`\S*://\S+|[^\s"]+:[0-9]{2,5}\b`)

func withoutAddresses(text string) string { return addressPattern.ReplaceAllString(text, "(address)") }

var capPattern = regexp.MustCompile(`account_at_risk: .* has used \d+ of its cap of \d+`)

// coordinatorProblem converts an error of the coordinator. region is the one that was asked for a transaction, if any.
func coordinatorProblem(region string, err error) error {
	text := withoutAddresses(status.Convert(err).Message())
	if status.Code(err) == codes.InvalidArgument {
		return invalid("", "the coordinator rejected the transaction: %s", text)
	}
	if match := capPattern.FindString(text); match != "" {
		return inDoubt("the at-risk policy limits an account until its failed region has recovered (%s)", match)
	}
	if region != "" {
		return inDoubt("region %s coordinates the transaction and gave no outcome: %s", region, text)
	}
	return inDoubt("coordinator: %s", text)
}
