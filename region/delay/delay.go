// Package delay waits for a duration, or until a context ends.
package delay

import (
	"context"
	"time"
)

// Wait waits for d. It returns false if ctx ends first.
func Wait(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Sleep waits for d. It returns the context's cause if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	if !Wait(ctx, d) {
		return context.Cause(ctx)
	}
	return nil
}
