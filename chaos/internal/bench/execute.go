package bench

import (
	"context"
	"time"

	"github.com/lockstep-tx/lockstep/coordinator/api/client"
)

// Execute repeats a native transaction until it is decided and posted. It reports whether it committed.
func Execute(ctx context.Context, c *client.Client, tx client.Tx) (bool, error) {
	for {
		state, err := c.Execute(ctx, tx, client.Settled)
		if err == nil || !client.Retryable(err) || Sleep(ctx, 50*time.Millisecond) != nil {
			return state.Committed(), err
		}
	}
}
