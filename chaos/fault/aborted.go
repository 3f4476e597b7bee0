package fault

import (
	"errors"
	"strings"
)

// ErrAborted means that Lockstep rolled a handover back, as it must when a step misses its deadline.
// That breaks no promise, but the scenario cannot continue.
var ErrAborted = errors.New("the handover was aborted, as happens on an overloaded machine")

// abortIn returns ErrAborted if a command's output reports an aborted handover, and otherwise nil.
func abortIn(output string) error {
	if strings.Contains(output, "it was aborted: ") {
		return ErrAborted
	}
	return nil
}
