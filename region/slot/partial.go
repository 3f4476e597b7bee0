package slot

import (
	"errors"
	"strings"
)

// PartialError reports that work has failed in some of several stores. It has succeeded in the others, and a result has their part.
// A caller that does not ask ErrorFor treats it like any failure, and so never takes a part for the whole.
type PartialError struct {
	// Shards has each store's error, or nil.
	Shards []error
}

func (e *PartialError) Error() string { return strings.ReplaceAll(e.Unwrap().Error(), "\n", "; ") }

// Unwrap returns the stores' errors.
func (e *PartialError) Unwrap() error { return errors.Join(e.Shards...) }

// IsPartial reports whether err itself is a PartialError. A wrapped one does not count, because its caller may have stopped early.
func IsPartial(err error) bool {
	_, isPartial := err.(*PartialError)
	return isPartial
}

// ErrorFor returns the part of err that concerns slot n. Any error but a partial one concerns every slot.
func ErrorFor(err error, n int) error {
	if partial, ok := errors.AsType[*PartialError](err); ok && IsPartial(err) {
		return partial.Shards[ShardOf(n, len(partial.Shards))]
	}
	return err
}

// UnlessPartial returns nil for a partial error. Use it where a result without some slots is safe.
func UnlessPartial(err error) error {
	if IsPartial(err) {
		return nil
	}
	return err
}
