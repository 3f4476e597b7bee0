package barrier

import "errors"

// The causes of the SDK's own refusals. The client of an Execute finds them in the label lockstep.abort_cause.
const (
	// CauseRefused is that of a refusal without a more specific cause.
	CauseRefused        = "refused"
	CauseAccountAtRisk  = "account_at_risk"
	CauseAccountClosed  = "account_closed"
	CauseAccountNotOpen = "account_not_open"
)

// Cause is an error that names why a try is refused. Wrap it in the refusal, or give an error of your own the method RefusalCause.
// It has up to 64 characters of a-z0-9_-., and must not come from a user's input.
type Cause string

func (c Cause) Error() string { return string(c) }

// RefusalCause returns c.
func (c Cause) RefusalCause() string { return string(c) }

// CauseOf returns the first cause that a refusal wraps, or CauseRefused. It returns "" for any other error.
func CauseOf(err error) string {
	if !errors.Is(err, ErrRefused) {
		return ""
	}
	if named, ok := errors.AsType[interface {
		error
		RefusalCause() string
	}](err); ok {
		return named.RefusalCause()
	}
	return CauseRefused
}
