package fault

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"
)

// awaitRecovery waits until no slot is recovering. It fails if their number has not fallen for stall, so a slow machine only takes longer.
func awaitRecovery(ctx context.Context, stall time.Duration, recovering func() (int, error)) error {
	least, progressed := math.MaxInt, time.Now()
	for {
		n, err := recovering()
		if n == 0 && err == nil {
			return nil
		}
		if n > 0 && n < least {
			least = n
			progressed = time.Now()
		}
		if time.Since(progressed) > stall || ctx.Err() != nil {
			return errors.Join(fmt.Errorf("%w: %d failed-over slots have not recovered, and none did for %v", ErrNoEffect, n, time.Since(progressed).Round(time.Second)), err, ctx.Err())
		}
		time.Sleep(250 * time.Millisecond)
	}
}
