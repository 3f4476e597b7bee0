package engine

import (
	"fmt"
	"time"
)

// unreachableGrace is how long a request keeps trying the coordinators of another region while none can be reached.
const unreachableGrace = 2 * time.Second

// UnreachableError means that a request could not be delivered to the region that owns its slot, or that the response was lost.
type UnreachableError struct {
	Region string
	Err    error
}

func (e *UnreachableError) Error() string {
	return fmt.Sprintf("region %s owns the transaction's slot and is unreachable: %v", e.Region, e.Err)
}

// Unwrap returns the cause.
func (e *UnreachableError) Unwrap() error { return e.Err }
