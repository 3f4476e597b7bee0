package arbiter

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/lockstep-tx/lockstep/region/reconnect"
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
			err := reconnect.WithCause(ctx, func(ctx context.Context) error {
				status, err := a.cli.Status(ctx, endpoint)
				if err == nil && len(status.Errors) > 0 {
					return errors.New(strings.Join(status.Errors, "; "))
				}
				return err
			})
			if errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, reconnect.ErrNoConnection) {
				err = fmt.Errorf("no answer within %v; it is frozen, cut off, or cannot join the other members, as with a wrong certificate", usageTimeout)
			}
			mu.Lock()
			defer mu.Unlock()
			out[endpoint] = err
		})
	}
	probes.Wait()
	return out
}
