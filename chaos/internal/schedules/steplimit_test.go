package schedules

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyANewStepRestartsTheHangLimit(t *testing.T) {
	for line, hangs := range map[string]bool{"step 2 of 6: settle": false, "still waiting for east": true} {
		synctest.Test(t, func(t *testing.T) {
			ctx, observe, stop := limitSteps(t.Context(), time.Minute, "")
			defer stop()
			time.Sleep(40 * time.Second)
			observe(line)
			time.Sleep(40 * time.Second)
			if err := context.Cause(ctx); (err != nil) != hangs {
				t.Errorf("after %q: %v", line, err)
			}
		})
	}
}
