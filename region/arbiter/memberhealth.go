package arbiter

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
)

// CheckMembers probes each configured endpoint. A member's error is nil if it has a leader and no alarm.
func (a *Arbiter) CheckMembers(ctx context.Context) map[string]error {
	ctx, cancel := context.WithTimeout(ctx, usageTimeout)
	defer cancel()
	out := map[string]error{}
	var mu sync.Mutex
	var probes sync.WaitGroup
	for _, endpoint := range a.cli.Endpoints() {
		probes.Go(func() {
			status, err := a.cli.Status(ctx, endpoint)
			switch {
			case errors.Is(err, context.DeadlineExceeded):
				err = fmt.Errorf("no answer within %v", usageTimeout)
			case err == nil && len(status.Errors) > 0:
				err = errors.New(strings.Join(status.Errors, "; "))
			}
			mu.Lock()
			defer mu.Unlock()
			out[endpoint] = err
		})
	}
	probes.Wait()
	return out
}
