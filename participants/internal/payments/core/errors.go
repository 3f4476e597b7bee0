package core

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"strings"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
	"github.com/lockstep-tx/lockstep/participants/barrier"
	"github.com/lockstep-tx/lockstep/participants/payment"
)

// Refusal is the reason why an account refuses a try. It names a problem of the API.
type Refusal string

const (
	// ErrBusy is a temporary conflict. The request reads the accounts again and starts over.
	ErrBusy             Refusal = "busy"
	errDuplicateOrder   Refusal = "duplicate_order"
	errDuplicateRefund  Refusal = "duplicate_refund"
	errReversed         Refusal = "reversed"
	ErrNotPaid          Refusal = "not_paid"
	errAccountExists    Refusal = "account_exists"
	errAccountNotEmpty  Refusal = "account_not_empty"
	errDuplicateDeposit Refusal = "duplicate_deposit"

	ErrOrderReserved       Refusal = "order_reserved"
	errDuplicateWithdrawal Refusal = "duplicate_withdrawal"
)

// isDuplicate reports whether the log has another operation, or another attempt, with the same number.
func (r Refusal) isDuplicate() bool {
	return r == errDuplicateOrder || r == errDuplicateRefund || r == errDuplicateWithdrawal
}

func (r Refusal) Error() string { return "reason=" + string(r) + ";" }

// causePrefix sets the service's own causes apart, so that no cause of the SDK or the coordinator becomes a final refusal.
const causePrefix = "payment."

// RefusalCause returns the cause that the coordinator stores with the abort; see barrier.Cause.
func (r Refusal) RefusalCause() string { return causePrefix + string(r) }

// refusalIn returns the refusal that an account's check has returned.
func refusalIn(err error) Refusal {
	reason, _ := errors.AsType[Refusal](err)
	return cmp.Or(reason, "aborted")
}

// notYet is ErrBusy with the problem to report if the caller's time is over.
type notYet struct{ error }

func (notYet) Is(target error) bool { return target == ErrBusy }
func (e notYet) Unwrap() error      { return e.error }

var refusalPattern = regexp.MustCompile(`reason=([a-z_]+);`)

// abortReason interprets the cause of an abort. business is false if another attempt may succeed.
func abortReason(tx client.State) (reason Refusal, business bool) {
	cause := tx.AbortCause()
	switch own, isOwn := strings.CutPrefix(cause, causePrefix); {
	case cause == "":
		return olderAbortReason(tx.GetReason())
	case cause == client.CauseTimedOut || cause == barrier.CauseAccountAtRisk:
		return Refusal(cause), false
	case isOwn && own != "":
		return Refusal(own), Refusal(own) != ErrBusy
	}
	return "aborted", false
}

// olderAbortReason is abortReason for a coordinator or participant up to d8093132, which has the cause only in the text.
func olderAbortReason(text string) (reason Refusal, business bool) {
	// These two texts can quote a user's id, so they are recognized first.
	switch {
	case strings.HasPrefix(text, "Timeout"):
		return "timed_out", false
	case strings.Contains(text, "account_at_risk"):
		return "account_at_risk", false
	}
	if match := refusalPattern.FindStringSubmatch(text); match != nil {
		return Refusal(match[1]), Refusal(match[1]) != ErrBusy
	}
	return "aborted", false
}

// InvalidProblem is a 400.
func InvalidProblem(field, format string, args ...any) error {
	return payment.NewProblem("invalid", field, fmt.Sprintf(format, args...))
}

// InDoubtProblem is a 503: the outcome is not known, so the client must repeat its request.
func InDoubtProblem(format string, args ...any) error {
	return payment.NewProblem("in_doubt", "", fmt.Sprintf(format, args...))
}

// RecoveryProblem is an InDoubtProblem that lasts until a failed region has recovered. Status counts it as waiting, not as failed.
func RecoveryProblem(format string, args ...any) error {
	problem := payment.NewProblem("in_doubt", "", fmt.Sprintf(format, args...))
	problem.AwaitsRecovery = true
	return problem
}

// AwaitsRecovery reports whether err is a RecoveryProblem.
func AwaitsRecovery(err error) bool {
	problem, ok := errors.AsType[*payment.Problem](err)
	return ok && problem.AwaitsRecovery
}

// Retryable reports whether err is a problem that says nothing about the outcome.
func Retryable(err error) bool {
	problem, ok := errors.AsType[*payment.Problem](err)
	return ok && problem.Status == http.StatusServiceUnavailable
}

// addressPattern matches internal addresses, which are not shown to API clients.
var addressPattern = regexp.MustCompile(`\S*://\S+|[^\s"]+:[0-9]{2,5}\b`)

// WithoutAddresses removes internal addresses from a text for clients.
func WithoutAddresses(text string) string {
	return addressPattern.ReplaceAllStringFunc(text, func(found string) string {
		if timePattern.MatchString(found) {
			return found
		}
		return "(address)"
	})
}

// timePattern matches the start of an RFC 3339 time, which also has a colon before digits.
var timePattern = regexp.MustCompile(`^\d{4}-\d\d-\d\dT[\d:]+$`)

// accountConflicts are the problems of the account routes.
var accountConflicts = map[Refusal]string{
	errAccountExists:    "The account was opened with another balance or currency",
	errAccountNotEmpty:  "The account has a balance or open transactions",
	errDuplicateDeposit: "The deposit number was used with another amount",

	ErrOrderReserved:       "The order number has a reservation, which this payment does not pay; use another number",
	errDuplicateWithdrawal: "The withdrawal or transfer number was used with another request",
}

// Problem converts a refusal of an operation on the account id.
func (r Refusal) Problem(id string) error {
	switch {
	case r == ErrBusy:
		return InDoubtProblem("an account is in use by another transaction, or is moving to another region")
	case accountConflicts[r] != "":
		return &payment.Problem{Type: "/problems/" + string(r), Title: accountConflicts[r], Status: http.StatusConflict}
	}
	problem := payment.NewProblem(string(r), "", "")
	if kind, ref, _ := SplitID(id); kind == KindOrder {
		problem.Ref = PaymentPrefix + ref
	}
	return problem
}

// Unavailable is the 503 for a failed read. role describes the region.
func Unavailable(value *client.AccountValue, role string) error {
	return payment.NewProblem("region_unavailable", "",
		fmt.Sprintf("region %s %s and could not be read: %s", value.GetRegion(), role, WithoutAddresses(value.GetError())))
}

// NotFoundProblem is a 404.
func NotFoundProblem(publicID string) error {
	return payment.NewProblem("not_found", "id", fmt.Sprintf("%.100q does not exist", publicID))
}
